package mcp

import (
	"bytes"
	"errors"
	"io"
	"strings"
	"testing"
	"testing/iotest"
)

func TestNewlinesInSSEDataCannotInjectAnotherEvent(t *testing.T) {
	for _, end := range []string{"\n", "\r", "\r\n"} {
		encoded := AppendEvent(nil, Event{Data: []byte("a" + end + end + "data: b")})
		if want := "data: a\ndata: \ndata: data: b\n\n"; string(encoded) != want {
			t.Errorf("with the line end %q, the event is %q, want %q", end, encoded, want)
		}
	}
}

func TestSSERetryFieldCarriesOnlyDigits(t *testing.T) {
	for value, want := range map[string]string{"3000": "3000", "ada@corp.example": "", "1 ada 2": "", "-1": ""} {
		e, err := NewEventReader(strings.NewReader("retry: "+value+"\ndata: x\n\n"), 100).Next()
		if err != nil || e.Retry != want {
			t.Errorf("retry: %s was read as %q (error %v), want %q", value, e.Retry, err, want)
		}
	}
}

func TestSSEEventsOfAnySizeAreReassembledFromShortReads(t *testing.T) {
	var stream []byte
	var want []string
	for i, size := range []int{1, eventBuffer - 8, eventBuffer, 3, 5 * eventBuffer, 70 * eventBuffer, 2, eventBuffer + 1} {
		want = append(want, strings.Repeat(string(rune('a'+i)), size))
		stream = AppendEvent(stream, Event{Data: []byte(want[i])})
	}
	for name, wrap := range map[string]func(io.Reader) io.Reader{
		"one byte": iotest.OneByteReader, "half": iotest.HalfReader, "data with EOF": iotest.DataErrReader,
	} {
		reader := NewEventReader(wrap(bytes.NewReader(stream)), len(stream))
		var got []Event
		e, err := reader.Next()
		for ; err == nil; e, err = reader.Next() {
			got = append(got, e)
		}
		if !errors.Is(err, io.EOF) || len(got) != len(want) {
			t.Fatalf("%s: got %d events and the error %v, want %d and EOF", name, len(got), err, len(want))
		}
		// The events are compared at the end, so that a later read that overwrites an earlier event is noticed.
		for i, e := range got {
			if string(e.Data) != want[i] {
				t.Errorf("%s: event %d has %d bytes, %.10q; want %d, %.10q", name, i, len(e.Data), e.Data, len(want[i]), want[i])
			}
		}
	}
}
