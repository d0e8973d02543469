package compression

import (
	"bytes"
	"slices"
	"sync"

	"github.com/sallyport-gateway/sallyport/internal/buffer"
)

// Shared is immutable text that many responses contain. It is compressed when the first of them needs that. It is compressed alone, so the
// result holds nothing of that response, and its size says nothing about the text around it.
type Shared struct {
	Text     []byte
	deflated func() []byte
}

// Share splits text into parts of at most size bytes. Whenever a part has been compressed, onGrowth is told how many bytes that keeps.
func Share(text []byte, size int, onGrowth func(bytes int)) (parts []Shared) {
	for part := range slices.Chunk(text, size) {
		parts = append(parts, Shared{Text: part, deflated: sync.OnceValue(func() []byte {
			scratch := buffer.New(len(part))
			defer scratch.Release()
			deflated := bytes.Clone(appendDeflated(scratch.Bytes, part, nil, Fast))
			onGrowth(cap(deflated))
			return deflated
		})})
	}
	return parts
}

// WriteShared writes s at once.
func (w *Writer) WriteShared(s Shared) error {
	if err := w.Flush(); err != nil {
		return err
	}
	deflated := s.deflated()
	out := w.begin(s.Text, len(deflated))
	out.Bytes = append(out.Bytes, deflated...)
	return w.send(out)
}
