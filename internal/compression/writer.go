package compression

import (
	"encoding/binary"
	"hash/crc32"
	"io"
	"math"
	"slices"
	"sync"

	"github.com/klauspost/compress/flate"

	"github.com/sallyport-gateway/sallyport/internal/buffer"
)

const (
	// windowSize is how far back deflate can refer (RFC 1951 section 2).
	windowSize = 32 << 10
	// partSize is how many bytes are compressed at once. Larger parts would take more memory, and delay the first bytes.
	partSize = 2 * windowSize

	// gzipHeader has no name and no time (RFC 1952 section 2.3).
	gzipHeader = "\x1f\x8b\x08\x00\x00\x00\x00\x00\x00\xff"
	// emptyBlock makes a reader pass on what precedes it. finalBlock ends the stream (RFC 1951 section 3.2.4).
	emptyBlock = "\x00\x00\x00\xff\xff"
	finalBlock = "\x01\x00\x00\xff\xff"
)

// compressor is shared by all writers, one part at a time.
type compressor struct {
	*flate.Writer
	out []byte
}

// Write collects the output.
func (c *compressor) Write(p []byte) (int, error) {
	c.out = append(c.out, p...)
	return len(p), nil
}

// The levels above 6 take up to three times as long, for another 2 to 5%.
var compressors = [...]*sync.Pool{Fast: newCompressorPool(flate.BestSpeed), Thorough: newCompressorPool(6)}

func newCompressorPool(level int) *sync.Pool {
	return &sync.Pool{New: func() any {
		w, _ := flate.NewWriter(nil, level) // fails only for an unknown level
		return &compressor{Writer: w}
	}}
}

// appendDeflated appends blocks that end at a byte boundary. They may refer to history, which must directly precede text in the stream, and
// to nothing else.
func appendDeflated(out, text, history []byte, effort Effort) []byte {
	c := compressors[effort].Get().(*compressor)
	defer compressors[effort].Put(c)
	c.out = out
	// Reset would keep the history of the compressor's previous user.
	c.ResetDict(c, history)
	_, _ = c.Writer.Write(text) // writing to memory cannot fail
	_ = c.Flush()
	out, c.out = c.out, nil
	return out
}

// Writer writes one gzip member, in parts. Unlike gzip.Writer it holds no compressor while it waits for data or for a slow reader, which
// would cost each open stream half a megabyte.
//
// Every method but Write ends a message. A part never refers to an earlier message, so the size of one says nothing about another.
type Writer struct {
	to        io.Writer
	effort    Effort
	pending   buffer.Buffer
	history   buffer.Buffer // the end of the message's previous part, if the effort is Thorough
	hasHeader bool
	sum, size uint32
}

// NewWriter returns a Writer that writes to w.
func NewWriter(w io.Writer, effort Effort) *Writer { return &Writer{to: w, effort: effort} }

// Write compresses p. The last bytes are held back until Flush.
func (w *Writer) Write(p []byte) (int, error) {
	for rest := p; len(rest) > 0; {
		if w.pending.Bytes == nil {
			w.pending.Grow(partSize)
		}
		n := min(len(rest), partSize-len(w.pending.Bytes))
		w.pending.Bytes, rest = append(w.pending.Bytes, rest[:n]...), rest[n:]
		if len(w.pending.Bytes) == partSize {
			if err := w.sendPending(); err != nil {
				return 0, err
			}
		}
	}
	return len(p), nil
}

// Flush writes the bytes that are held back, in a form that a reader can decompress at once.
func (w *Writer) Flush() error {
	defer w.history.Release()
	return w.sendPending()
}

func (w *Writer) sendPending() error {
	if len(w.pending.Bytes) == 0 {
		return nil
	}
	out := w.begin(w.pending.Bytes, len(w.pending.Bytes))
	out.Bytes = appendDeflated(out.Bytes, w.pending.Bytes, w.history.Bytes, w.effort)
	w.history.Release()
	if w.effort == Thorough && len(w.pending.Bytes) == partSize { // a shorter part is the last of its message
		w.history.Grow(windowSize)
		w.history.Bytes = append(w.history.Bytes, w.pending.Bytes[partSize-windowSize:]...)
	}
	w.pending.Release()
	return w.send(out)
}

// Store writes p at once, without compressing it.
func (w *Writer) Store(p []byte) error {
	if err := w.Flush(); err != nil {
		return err
	}
	out := w.begin(p, len(p))
	for block := range slices.Chunk(p, math.MaxUint16) {
		out.Bytes = binary.LittleEndian.AppendUint16(append(out.Bytes, 0), uint16(len(block)))
		out.Bytes = append(binary.LittleEndian.AppendUint16(out.Bytes, ^uint16(len(block))), block...)
	}
	out.Bytes = append(out.Bytes, emptyBlock...)
	return w.send(out)
}

// Close ends the member. Without it, a reader reports that the data was cut short.
func (w *Writer) Close() error {
	if err := w.Flush(); err != nil {
		return err
	}
	out := w.begin(nil, 0)
	out.Bytes = binary.LittleEndian.AppendUint32(append(out.Bytes, finalBlock...), w.sum)
	out.Bytes = binary.LittleEndian.AppendUint32(out.Bytes, w.size)
	return w.send(out)
}

// begin adds a part to the checksum, and returns the buffer for its encoding.
func (w *Writer) begin(part []byte, encodedSize int) *buffer.Buffer {
	const framing = 64
	w.sum, w.size = crc32.Update(w.sum, crc32.IEEETable, part), w.size+uint32(len(part))
	out := buffer.New(encodedSize + framing)
	if !w.hasHeader {
		w.hasHeader, out.Bytes = true, append(out.Bytes, gzipHeader...)
	}
	return out
}

func (w *Writer) send(out *buffer.Buffer) error {
	_, err := w.to.Write(out.Bytes)
	if err == nil { // a connection that has failed may still be reading the bytes
		out.Release()
	}
	return err
}
