package forward

import (
	"bufio"
	"io"
	"net/http"
)

// RespondDirectly writes the connection's last response without the ResponseWriter, and ends the handler. From Go 1.27,
// the ResponseWriter of a request with Expect waits for a pending read of the body, whose sender may in turn wait for
// the response. Interrupting that read would lose the rest of the body.
func RespondDirectly(rw http.ResponseWriter, in *http.Request, client io.Writer, res *http.Response) {
	defer res.Body.Close()
	rw.WriteHeader(res.StatusCode) // it is never flushed, but keeps a later read from sending 100 Continue
	if res.Trailer == nil {
		res.Trailer = http.Header{} // the end of the body fills it
	}
	w := bufio.NewWriter(client)
	out := http.Response{
		ProtoMajor: 1, ProtoMinor: 1, StatusCode: res.StatusCode, Header: res.Header, Trailer: res.Trailer, Close: true,
		ContentLength: res.ContentLength, Body: flushingBody{res.Body, w},
	}
	if in.Method == http.MethodHead {
		out.Request = in
	} else if res.ContentLength < 0 {
		out.TransferEncoding = []string{"chunked"}
	}
	if out.Write(struct{ io.Writer }{w}) == nil { // w.ReadFrom would read into the buffer that the body flushes
		_ = w.Flush() // the client may be gone
	}
	panic(http.ErrAbortHandler)
}

// flushingBody sends what has been written before it waits for more.
type flushingBody struct {
	io.ReadCloser
	w *bufio.Writer
}

func (f flushingBody) Read(b []byte) (int, error) {
	if err := f.w.Flush(); err != nil {
		return 0, err
	}
	return f.ReadCloser.Read(b)
}
