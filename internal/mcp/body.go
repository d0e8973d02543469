package mcp

import (
	"errors"
	"io"
	"mime"
	"net/http"
	"slices"
)

// ErrTooLarge means that a body exceeds the limit given to ReadBody.
var ErrTooLarge = errors.New("the body is too large")

// ReadBody reads a body of at most maxBytes. contentLength is its announced size, or -1.
// Only a small announcement is trusted, so that a peer cannot reserve memory without sending anything.
func ReadBody(body io.Reader, contentLength int64, maxBytes int) ([]byte, error) {
	const initial, maxTrusted, growth = 512, 64 << 10, 4
	// One extra byte lets the read detect EOF, or an excess, without growing the buffer.
	capacity, expected := initial, maxBytes+1
	if contentLength > 0 {
		expected = int(min(contentLength, int64(maxBytes))) + 1
		capacity = min(expected, maxTrusted)
	}
	for text := make([]byte, 0, capacity); ; {
		if len(text) == cap(text) {
			text = slices.Grow(text, max(min(growth*len(text), expected)-len(text), 1))
		}
		n, err := body.Read(text[len(text):cap(text)])
		text = text[:len(text)+n]
		switch {
		case len(text) > maxBytes:
			return nil, ErrTooLarge
		case err == io.EOF:
			return text, nil
		case err != nil:
			return nil, err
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
