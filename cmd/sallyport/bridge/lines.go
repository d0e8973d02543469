package bridge

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
)

// maxLine exceeds maxMessage so that most oversized requests can still be parsed and refused with their own id.
const maxLine = 4 * maxMessage

var errTooLong = errors.New("the message is longer than 16 MiB")

// lineReader splits stdin into lines of at most limit bytes.
type lineReader struct {
	in    *bufio.Reader
	limit int
}

// next returns the next line, including a last one that lacks a newline. After errTooLong, the reader has skipped the rest of that line.
func (r *lineReader) next() ([]byte, error) {
	var line []byte
	tooLong := false
	for {
		part, err := r.in.ReadSlice('\n')
		if len(line)+len(part) > r.limit {
			tooLong, line = true, nil
		}
		if !tooLong {
			line = append(line, part...)
		}
		switch {
		case errors.Is(err, bufio.ErrBufferFull):
			continue
		case tooLong:
			return nil, errTooLong
		case errors.Is(err, io.EOF) && len(line) > 0:
			return line, nil
		case err != nil:
			return nil, err
		}
		return line, nil
	}
}

// readLines calls handle for each line of in. It returns nil at EOF, or the cause when ctx ends. An oversized line is reported to handle as
// errTooLong.
func readLines(ctx context.Context, in io.Reader, handle func(line []byte, err error)) error {
	type input struct {
		line []byte
		err  error
	}
	inputs := make(chan input)
	reader := lineReader{in: bufio.NewReaderSize(in, 64<<10), limit: maxLine}
	go func() {
		for {
			line, err := reader.next()
			select {
			case inputs <- input{line, err}:
			case <-ctx.Done():
				return
			}
			if err != nil && !errors.Is(err, errTooLong) {
				return
			}
		}
	}()
	for {
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case next := <-inputs:
			switch {
			case errors.Is(next.err, io.EOF):
				return nil
			case next.err != nil && !errors.Is(next.err, errTooLong):
				return fmt.Errorf("reading messages from stdin: %w", next.err)
			}
			handle(bytes.TrimPrefix(next.line, []byte("\ufeff")), next.err) // PowerShell and .NET can write a byte order mark to a pipe
		}
	}
}

// lineWriter serializes whole lines onto stdout, which all requests share. It reports the first write error to broken and drops later
// lines, because the client can no longer be reached.
type lineWriter struct {
	onError func(error)

	mu  sync.Mutex // protects the following
	out io.Writer
	err error
}

func (w *lineWriter) writeLine(text []byte) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.err != nil {
		return
	}
	whole := append(text[:len(text):len(text)], '\n')
	if _, err := w.out.Write(whole); err != nil {
		w.err = err
		w.onError(err)
	}
}
