package httpapi

import (
	"bytes"
	"encoding/base64"
	"fmt"
	"net/http"
	"slices"
	"unicode/utf8"

	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/encoding/jsonscan"
	"github.com/droverhq/drover/sharding"
)

const lineHint = `write one {"id":…,"message":…} on each line, or send a single message to /entities/{type}/{id}`

// readLines returns the lines of a batch that are not blank.
func (s *Server) readLines(c *call) ([][]byte, error) {
	body, err := c.read(s.maxBody, "http.max_body")
	if err != nil {
		return nil, err
	}
	if !bytes.Contains(body, []byte(`"id"`)) { // probably a single message, which must not get a 200
		return nil, &problem.Error{
			Kind:   problem.BadEntityID,
			Detail: "the path is not /entities/{type}/{id}, and no line of the body has an id",
			Hint:   lineHint,
		}
	}
	if err := refuseHeaderKey(c.r.Header); err != nil {
		return nil, err
	}
	var lines [][]byte
	for line := range bytes.Lines(bytes.TrimPrefix(body, []byte("\ufeff"))) {
		if line = bytes.TrimSpace(line); len(line) == 0 {
			continue
		}
		if len(lines) == maxBatchLines {
			return nil, &problem.Error{
				Kind:   problem.TooLarge,
				Detail: fmt.Sprintf("the batch has more than %d lines", maxBatchLines),
				Hint:   "split it into several requests",
			}
		}
		lines = append(lines, line)
	}
	return lines, nil
}

func refuseHeaderKey(h http.Header) error {
	if h["Idempotency-Key"] != nil || h[commandHeader] != nil {
		return &problem.Error{
			Kind:   problem.BadRequest,
			Detail: "a batch takes no key in a header",
			Hint:   `give each line its own "key", or send a single message to /entities/{type}/{id}`,
		}
	}
	return nil
}

func badLine(detail string) error {
	return &problem.Error{Kind: problem.BadRequest, Detail: detail, Hint: lineHint}
}

// The members of a line.
const (
	memberID = iota
	memberMessage
	memberCodec
	memberKey
	memberCommandID
	numMembers
)

var memberNames = [numMembers]string{"id", "message", "codec", "key", "commandId"}

// lineMembers holds the values of a line as they are written. An absent one is nil.
type lineMembers [numMembers][]byte

// scan splits a line into its members. All but the message are strings, and null stands for an absent one.
func (m *lineMembers) scan(line []byte) error {
	s := jsonscan.New(line)
	if s.Peek() != '{' || !utf8.Valid(line) {
		return badLine("the line is not a JSON object in UTF-8")
	}
	for more := s.Open(); more; more = s.Next('}') {
		key, value := s.Key(), s.Skip()
		if value == nil {
			break
		}
		name := jsonscan.Unquote(key)
		switch i := slices.IndexFunc(memberNames[:], func(n string) bool { return n == string(name) }); {
		case i < 0:
			return badLine("member " + quote(string(name)) + " is not known")
		case m[i] != nil:
			return badLine("member " + memberNames[i] + " is there twice")
		case i == memberMessage, value[0] == '"':
			m[i] = value
		case string(value) != "null":
			return badLine("member " + memberNames[i] + " is not a string")
		}
	}
	if !s.Done() {
		return badLine("the line is not one valid JSON object")
	}
	return nil
}

// parseLine returns the message of a line, without its type. It shares no memory with the line.
func parseLine(line []byte) (m Message, err error) {
	var members lineMembers
	if err := members.scan(line); err != nil {
		return m, err
	}
	if members[memberID] == nil {
		return m, badLine("member id is missing")
	}
	m.Entity = string(jsonscan.Unquote(members[memberID]))
	if err := sharding.CheckEntityID(m.Entity); err != nil {
		return m, err
	}
	if !utf8.ValidString(m.Entity) {
		return m, &problem.Error{
			Kind:   problem.BadEntityID,
			Detail: "the id has an unpaired surrogate",
			Hint:   "send an id that is not UTF-8 to /entities/{type}/{id}",
		}
	}
	if m.Payload, err = members.payload(); err != nil {
		return m, err
	}
	switch key, id := members[memberKey], members[memberCommandID]; {
	case key != nil && id != nil:
		err = badLine("the line has both key and commandId")
	case key != nil:
		m.Command, err = commandOfKey("member key", string(jsonscan.Unquote(key)))
	case id != nil:
		m.Command, err = commandOfID("member commandId", string(jsonscan.Unquote(id)))
	}
	return m, err
}

func (m *lineMembers) payload() ([]byte, error) {
	message, codec := m[memberMessage], m[memberCodec]
	switch {
	case message == nil && codec == nil:
		return nil, badLine("member message is missing")
	case codec == nil:
		return slices.Concat([]byte{byte(sharding.FormatJSON)}, message), nil
	case message != nil:
		return nil, badLine("the line has both message and codec")
	}
	payload := append(make([]byte, 0, 1+base64.StdEncoding.DecodedLen(len(codec))), byte(sharding.FormatCodec))
	payload, err := base64.StdEncoding.AppendDecode(payload, jsonscan.Unquote(codec))
	if err != nil {
		return nil, badLine("member codec is not base64 with padding")
	}
	return payload, nil
}
