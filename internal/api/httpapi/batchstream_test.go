package httpapi_test

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/api/httpapi"
	"github.com/droverhq/drover/internal/api/httpapi/httpapitest"
)

// duplex is a streamed batch with a timeout of five seconds. The entity "slow" never replies, and "late" after two.
type duplex struct {
	t      *testing.T
	server *httpapi.Server
	conn   io.Writer
	lines  *bufio.Scanner
}

func inStream(t *testing.T, test func(*duplex), prepare ...func(*httpapi.Server)) {
	synctest.Test(t, func(t *testing.T) {
		s := open(t, &httpapitest.Node{OnAsk: func(ctx context.Context, m httpapi.Message) ([]byte, error) {
			switch m.Entity {
			case "slow":
				<-ctx.Done()
			case "late":
				<-time.After(2 * time.Second)
			}
			return m.Payload, nil
		}})
		for _, f := range prepare {
			f(s)
		}
		l := newPipes()
		go s.Serve(l)
		defer s.Shutdown(context.Background())
		conn, err := l.dial(t.Context(), "", "")
		require.NoError(t, err)
		defer conn.Close()
		fmt.Fprint(conn, "POST /batches/counter?timeout=5s HTTP/1.1\r\n"+
			"Host: localhost\r\nAuthorization: Bearer the-old-token-0123456789\r\nTransfer-Encoding: chunked\r\n\r\n")
		response, err := http.ReadResponse(bufio.NewReader(conn), nil)
		require.NoError(t, err)
		require.Equal(t, http.StatusOK, response.StatusCode)
		test(&duplex{t, s, conn, bufio.NewScanner(response.Body)})
	})
}

// send writes a chunk; an empty one ends the body.
func (d *duplex) send(text string) {
	go fmt.Fprintf(d.conn, "%x\r\n%s\r\n", len(text), text)
	synctest.Wait()
}

func (d *duplex) next() string {
	require.True(d.t, d.lines.Scan(), d.lines.Err())
	return d.lines.Text()
}

func TestStreamedBatchAnswersWhileItArrives(t *testing.T) {
	inStream(t, func(d *duplex) {
		d.send("\n")
		assert.Empty(d.t, d.next())
		d.send(`{"id":"slow","message":0}` + "\n" + `{"id":"a","message":1}` + "\n" + `{"id":"a",`)
		assert.JSONEq(d.t, `{"index":1,"status":200,"reply":1}`, d.next())
		d.send(`"message":2}` + "\n")
		assert.JSONEq(d.t, `{"index":2,"status":200,"reply":2}`, d.next())
		d.send("nonsense")
		d.send("")
		assert.Contains(d.t, d.next(), `{"index":3,"status":400`)
		assert.Contains(d.t, d.next(), `{"index":0,"status":504`)
		assert.False(d.t, d.lines.Scan())
		assert.NoError(d.t, d.lines.Err())
	})
}

func TestStreamedBatchIsLimitedByMaxBody(t *testing.T) {
	inStream(t, func(d *duplex) {
		line := `{"id":"a","message":1}` + strings.Repeat(" ", 16_000) + "\n"
		for sent := 0; ; sent += len(line) {
			if d.send(line); strings.Contains(d.next(), "http.max_body") {
				assert.InDelta(d.t, 1<<20, sent, 16<<10)
				return
			}
		}
	})
}

func TestUnfinishedStreamedBatchClosesItsConnection(t *testing.T) {
	for rest, results := range map[string][]string{
		`{"id":"slow","message":0}` + "\n" + `{"id":"a","message":1}`: {`1,"status":503`, `0,"status":504`},
		`{"id":"a","message":"` + strings.Repeat("x", 20_000):         {`0,"status":413`},
	} {
		inStream(t, func(d *duplex) {
			d.send(rest)
			for _, want := range results {
				assert.Contains(d.t, d.next(), `{"index":`+want)
			}
			assert.False(d.t, d.lines.Scan(), "a line without its end is not handled")
			assert.ErrorIs(d.t, d.lines.Err(), io.ErrUnexpectedEOF)
		})
	}
}

func TestRetiringNodeAnswersTheLinesThatItHasTaken(t *testing.T) {
	inStream(t, func(d *duplex) {
		d.send(`{"id":"late","message":1}` + "\n")
		d.server.Retire()
		assert.Contains(d.t, d.next(), `{"index":1,"status":503`)
		assert.JSONEq(d.t, `{"index":0,"status":200,"reply":1}`, d.next())
		assert.False(d.t, d.lines.Scan())
	})
}

func TestOverloadedNodeRefusesEachLineOfAStream(t *testing.T) {
	inStream(t, func(d *duplex) {
		line := `{"id":"a","message":1}` + strings.Repeat(" ", 10_000) + "\n"
		d.send(line)
		assert.Contains(d.t, d.next(), `{"index":0,"status":200`)
		for index := 1; index < 4; index++ {
			d.send(line)
			assert.Contains(d.t, d.next(), fmt.Sprintf(`{"index":%d,"status":503`, index))
		}
		d.send("")
		assert.False(d.t, d.lines.Scan())
		assert.NoError(d.t, d.lines.Err())
	}, func(s *httpapi.Server) { s.SetLimits(100, 1, 1<<20) })
}
