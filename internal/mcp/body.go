package mcp

import (
	"errors"
	"io"
	"mime"
	"net/http"
	"slices"

	"github.com/sallyport-gateway/sallyport/internal/buffer"
)

// ErrTooLarge means that a body exceeds the limit given to ReadBody.
var ErrTooLarge = errors.New("the body is too large")

// ReadBody reads a body of at most maxBytes. contentLength is its announced size, or -1.
// Only a small announcement is trusted, so that a peer cannot reserve memory without sending anything.
func ReadBody(body io.Reader, contentLength int64, maxBytes int) ([]byte, error) {
	var text []byte
	err := readBody(&text, func(capacity int) { text = slices.Grow(text, capacity-len(text)) }, body, contentLength, maxBytes)
	if err != nil {
		return nil, err
	}
	return text, nil
}

// ReadPooled is like ReadBody, for a caller that will probably release the memory.
func ReadPooled(body io.Reader, contentLength int64, maxBytes int) (*buffer.Buffer, error) {
	read := new(buffer.Buffer)
	return read, readBody(&read.Bytes, read.Grow, body, contentLength, maxBytes)
}

func readBody(text *[]byte, grow func(capacity int), body io.Reader, contentLength int64, maxBytes int) error {
	const initial, maxTrusted, growth = 512, 64 << 10, 4
	// One extra byte lets the read detect EOF, or an excess, without growing the buffer.
	capacity, expected := initial, maxBytes+1
	if contentLength > 0 {
		expected = int(min(contentLength, int64(maxBytes))) + 1
		capacity = min(expected, maxTrusted)
	}
	for grow(capacity); ; {
		length := len(*text)
		if length == cap(*text) {
			grow(max(min(growth*length, expected), length+1))
		}
		n, err := body.Read((*text)[length:cap(*text)])
		*text = (*text)[:length+n]
		switch {
		case len(*text) > maxBytes:
			return ErrTooLarge
		case err == io.EOF:
			return nil
		case err != nil:
			return err
		}
	}
}

// MediaType returns the Content-Type of a header without its parameters, even if those are malformed.
func MediaType(h http.Header) string {
	text := h.Get("Content-Type")
	if text == "application/json" || text == "text/event-stream" {
		return text
	}
	media, _, _ := mime.ParseMediaType(text)
	return media
}
