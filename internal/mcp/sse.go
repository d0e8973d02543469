package mcp

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/sallyport-gateway/sallyport/internal/buffer"
)

// Event is one server-sent event (WHATWG HTML, section 9.2).
type Event struct {
	Type  string // empty means "message"
	ID    string
	HasID bool
	Retry string
	Data  []byte
	// Buffer is the memory into which a long Data was read, or nil. No other event refers to it.
	Buffer *buffer.Buffer
}

// ErrEventSize means that an event exceeds the reader's size limit.
var ErrEventSize = errors.New("server-sent event is too large")

// ErrEventCut means that the stream ended in the middle of an event.
var ErrEventCut = errors.New("stream of server-sent events ended within an event")

// EventReader reads server-sent events one at a time.
type EventReader struct {
	r      io.Reader
	max    int
	begun  bool
	buffer buffer.Buffer
	given  *buffer.Buffer // the memory of the last line read, if that was long and had no other line in it
	start  int            // where the unread bytes in buffer begin
	err    error          // of r, returned once buffer is drained
	rest   []byte         // the remainder of the last line read, after a bare CR
	size   int            // the bytes in the finished lines of the event that is being read
}

// eventBuffer is the usual size of the read buffer. It is small because most events are short and streams are many.
const eventBuffer = 1 << 10

// NewEventReader reads events of at most maxBytes each from r.
func NewEventReader(r io.Reader, maxBytes int) *EventReader { return &EventReader{r: r, max: maxBytes} }

// Next returns the next event that carries data, an id or a retry time; comments are skipped. It returns io.EOF at a clean end.
func (r *EventReader) Next() (Event, error) {
	var e Event
	var seen, data bool
	r.size = 0
	for {
		line, err := r.line(r.max - r.size)
		if err != nil {
			if !errors.Is(err, io.EOF) || (!seen && len(line) == 0) {
				return Event{}, err
			}
			if rest, ok := bytes.CutPrefix(line, []byte("data:")); ok {
				e.Data = append(e.Data, bytes.TrimPrefix(rest, []byte(" "))...)
			}
			if !jsontext.Value(e.Data).IsValid() {
				return Event{}, ErrEventCut
			}
			return e, nil // the server closed the stream without the final blank line
		}
		if bytes.HasPrefix(line, []byte(":")) {
			continue // a comment, often a keep-alive
		}
		r.size += len(line)
		if len(line) == 0 {
			if seen {
				return e, nil
			}
			r.size = 0
			continue
		}
		name, value, _ := bytes.Cut(line, []byte(":"))
		value = bytes.TrimPrefix(value, []byte(" "))
		switch string(name) {
		case "data":
			if data {
				value = append(append(e.Data, '\n'), value...)
			} else {
				value, e.Buffer = slices.Clip(value), r.given
			}
			e.Data = value
			data = true
			seen = true
		case "event":
			e.Type, seen = string(value), true
		case "id":
			if bytes.IndexByte(value, 0) < 0 {
				e.ID = string(value)
				e.HasID = true
				seen = true
			}
		case "retry":
			if len(bytes.Trim(value, "0123456789")) == 0 { // clients ignore other text, which would pass redactions and checks unseen
				e.Retry, seen = string(value), true
			}
		}
	}
}

// Buffered returns how many bytes of an unfinished event the reader holds. It is meant for the underlying reader to call during a read.
func (r *EventReader) Buffered() int { return r.size + len(r.buffer.Bytes) - r.start }

// line returns the next line without its CR, LF or CRLF.
func (r *EventReader) line(most int) ([]byte, error) {
	line := r.rest
	r.rest, r.given = nil, nil
	if line != nil {
		return r.untilCR(line), nil
	}
	switch line, err := r.readLine(most + len("\r\n")); {
	case err == nil:
		if !r.begun {
			r.begun, line = true, bytes.TrimPrefix(line, []byte("\ufeff"))
		}
		return r.untilCR(bytes.TrimSuffix(line[:len(line)-1], []byte("\r"))), nil
	case bytes.IndexByte(line, '\r') >= 0:
		return r.untilCR(line), nil
	default:
		return line, err
	}
}

// readLine returns the bytes up to and including the next LF, or the remaining bytes and the reader's error. The caller owns them.
func (r *EventReader) readLine(most int) ([]byte, error) {
	for searched := 0; ; {
		unread := r.buffer.Bytes[r.start:]
		length, err := len(unread), r.err
		end := bytes.IndexByte(unread[searched:], '\n')
		if end >= 0 {
			length, err = searched+end+1, nil
		}
		switch {
		case length > most:
			return nil, fmt.Errorf("%w: more than %d bytes", ErrEventSize, r.max)
		case end < 0 && err == nil:
			searched = length
			r.fill(most)
		case length > cap(r.buffer.Bytes)/8 && length > eventBuffer: // give the buffer away instead of copying a long line
			r.given = new(r.buffer)
			r.buffer = buffer.Buffer{Bytes: bytes.Clone(unread[length:])}
			r.start = 0
			return unread[:length], err
		default:
			r.start += length
			return bytes.Clone(unread[:length]), err
		}
	}
}

// fill reads once. If the buffer is full of one line, it grows fourfold, so that a large event takes few reads and copies.
func (r *EventReader) fill(most int) {
	b := &r.buffer
	if r.start > 0 {
		b.Bytes, r.start = append(b.Bytes[:0], b.Bytes[r.start:]...), 0
	}
	if length := len(b.Bytes); length == cap(b.Bytes) || (length == 0 && cap(b.Bytes) != eventBuffer) {
		b.Grow(max(eventBuffer, min(4*length, most+1)))
	}
	var n int
	n, r.err = r.r.Read(b.Bytes[len(b.Bytes):cap(b.Bytes)])
	b.Bytes = b.Bytes[:len(b.Bytes)+n]
}

// untilCR cuts line at a bare carriage return, which also ends a line, and saves the remainder for the next call.
func (r *EventReader) untilCR(line []byte) []byte {
	if i := bytes.IndexByte(line, '\r'); i >= 0 {
		line, r.rest = line[:i], line[i+1:]
		r.given = nil
	}
	return line
}

// IsMessage reports whether the event carries a JSON-RPC message, unlike a ping or an event without data.
func (e Event) IsMessage() bool { return len(e.Data) > 0 && (e.Type == "" || e.Type == "message") }

// EndOfEvent follows the last line of an event's data.
const EndOfEvent = "\n\n"

// IsOneLine reports whether data can be written to an event as it is.
func IsOneLine(data []byte) bool {
	return bytes.IndexByte(data, '\n') < 0 && bytes.IndexByte(data, '\r') < 0
}

// AppendEventHead appends the encoded event to dst, up to where its data begins.
func AppendEventHead(dst []byte, e Event) []byte {
	if e.Type != "" {
		dst = append(append(append(dst, "event: "...), e.Type...), '\n')
	}
	if e.HasID {
		dst = append(append(append(dst, "id: "...), e.ID...), '\n')
	}
	if e.Retry != "" {
		dst = append(append(append(dst, "retry: "...), e.Retry...), '\n')
	}
	return append(dst, "data: "...)
}

// EncodedSize returns a capacity that is enough for AppendEvent if the event's data is one line.
func (e Event) EncodedSize() int {
	const syntax = 64
	return len(e.Type) + len(e.ID) + len(e.Retry) + len(e.Data) + syntax
}

// AppendEvent appends the encoded event to dst.
func AppendEvent(dst []byte, e Event) []byte {
	dst = AppendEventHead(slices.Grow(dst, e.EncodedSize()), e)
	data := e.Data
	if bytes.IndexByte(data, '\r') >= 0 { // a client also ends a line at CR, so an upstream could otherwise start an event of its own
		data = bytes.ReplaceAll(bytes.ReplaceAll(data, []byte("\r\n"), []byte("\n")), []byte("\r"), []byte("\n"))
	}
	for line, rest, more := bytes.Cut(data, []byte("\n")); more; line, rest, more = bytes.Cut(data, []byte("\n")) {
		dst, data = append(append(dst, line...), "\ndata: "...), rest
	}
	return append(append(dst, data...), EndOfEvent...)
}
