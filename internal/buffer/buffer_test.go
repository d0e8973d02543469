package buffer

import (
	"bytes"
	"sync"
	"testing"
)

func TestReusedBufferDoesNotExposeItsPreviousContents(t *testing.T) {
	var users sync.WaitGroup
	for user := range byte(8) {
		users.Go(func() {
			for _, size := range []int{0, 1, 2048, 2049, 4096, 4097, 70_000, 4<<20 + 1, 4096, 70_000} {
				b, own := New(size), bytes.Repeat([]byte{user + 1}, size)
				if all := b.Bytes[:cap(b.Bytes)]; len(b.Bytes) != 0 || len(all) < size || bytes.Count(all, []byte{0}) != len(all) {
					t.Errorf("New(%d) has the length %d and the capacity %d, or is not all zero", size, len(b.Bytes), len(all))
				}
				b.Bytes = append(b.Bytes, own...)
				if b.Grow(2 * size); !bytes.Equal(b.Bytes, own) {
					t.Errorf("Grow changed the %d bytes", size)
				}
				// An io.Reader may also write beyond the bytes that it returns, so Release must erase the buffer's spare capacity too.
				copy(b.Bytes[size:cap(b.Bytes)], own)
				b.Release()
			}
		})
	}
	users.Wait()
}

func TestReleasingABufferAgainDoesNothing(t *testing.T) {
	first := New(4096)
	first.Release()
	second := New(4096)
	second.Bytes = append(second.Bytes, "mine"...)
	first.Release()
	(*Buffer)(nil).Release()
	if string(second.Bytes) != "mine" {
		t.Errorf("the next user has %q, want its own bytes", second.Bytes)
	}
}
