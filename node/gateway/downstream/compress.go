package downstream

import (
	"github.com/sallyport-gateway/sallyport/internal/compression"
)

// AllowCompression lets the writer compress a large reply. It is the last step before the connection, so masking and redaction are done.
func (w *Writer) AllowCompression(effort compression.Effort) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.mayCompress, w.effort = true, effort
}

// Finish ends a response that is complete. A compressed one is unreadable without it.
func (w *Writer) Finish() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.state = complete
	if w.gzip != nil {
		_ = w.gzip.Close() // if the client has gone, there is nobody to tell
	}
}

// WriteShared implements pipeline.Sink.
func (w *Writer) WriteShared(part compression.Shared) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.gzip == nil {
		return w.writePartLocked(part.Text, false, false)
	}
	err := w.gzip.WriteShared(part)
	if err == nil {
		w.written += int64(len(part.Text))
	}
	return err
}

// beginGzipLocked gives the response the gzip coding, if that is allowed. The header must not have been written.
func (w *Writer) beginGzipLocked() {
	if w.mayCompress {
		w.http.Header().Set("Content-Encoding", compression.Gzip)
		w.http.Header().Add("Vary", "Accept-Encoding")
		w.gzip = compression.NewWriter((*connection)(w), w.effort)
	}
}

// writePartLocked writes a part of the response in its coding. In gzip, a part is only framed unless compress is set, so that the size of
// a result says nothing about the other messages of its stream.
func (w *Writer) writePartLocked(p []byte, compress, flush bool) (err error) {
	switch {
	case w.gzip == nil:
		err = w.writeLocked(p, flush)
	case compress:
		_, err = w.gzip.Write(p)
	default:
		err = w.gzip.Store(p)
	}
	if err == nil && flush && w.gzip != nil {
		err = w.flushLocked()
	}
	if err == nil {
		w.written += int64(len(p))
	}
	return err
}

func (w *Writer) flushLocked() error {
	if w.gzip != nil {
		if err := w.gzip.Flush(); err != nil {
			return err
		}
	}
	return w.writeLocked(nil, true)
}

// connection is a Writer, whose lock is held, as the destination of compressed bytes.
type connection Writer

func (c *connection) Write(p []byte) (int, error) {
	if err := (*Writer)(c).writeLocked(p, false); err != nil {
		return 0, err
	}
	return len(p), nil
}
