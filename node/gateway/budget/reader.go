package budget

import (
	"context"
	"io"
	"sync/atomic"
)

const (
	// A message of unknown length is charged in steps of this many bytes.
	step = 256 << 10
	// maxBuffer is the size of the largest message that the gateway reads whole.
	maxBuffer = 16 << 20
)

// Source is a body that a Reader charges for.
type Source interface {
	io.Reader
	// Interrupt makes a Read that is in progress fail.
	Interrupt()
	// Weigh is called when a message turns out to be large. It returns how many times its size the message takes with the copies that will be
	// made of it, or an error that refuses the message.
	Weigh() (weight int64, err error)
}

// Consumer is the user of a Reader that passes on what it has read, instead of collecting the whole body.
type Consumer interface {
	// Buffered returns how many bytes of the present message the consumer holds.
	Buffered() int
}

// Reader reads a body, and charges for it. Unless told otherwise, it assumes that all bytes stay in memory until Release. It must not be
// copied after the first Read.
type Reader struct {
	payer    Payer
	ctx      context.Context
	source   Source
	length   int64 // -1 if unknown
	isUpload bool

	consumer    Consumer // may be nil
	isStreamed  bool
	isInBacklog bool
	read        int64
	weight      int64 // zero until a message is large
	charged     int64
	err         error

	hold       atomic.Pointer[Hold]
	pace       atomic.Pointer[Pace]
	isReleased atomic.Bool
}

// ReadResult prepares r for a response of the given length, which is -1 if unknown. The caller must release r.
func (r *Reader) ReadResult(ctx context.Context, payer Payer, source Source, length int64) {
	r.ctx, r.payer, r.source, r.length = ctx, payer, source, length
}

// ReadUpload is like ReadResult, for a request.
func (r *Reader) ReadUpload(ctx context.Context, payer Payer, source Source, length int64) {
	r.ReadResult(ctx, payer, source, length)
	r.isUpload = true
}

// SetEventConsumer declares that the body is a series of messages, each of which has been delivered when the consumer reads on.
func (r *Reader) SetEventConsumer(c Consumer) { r.consumer, r.length = c, -1 }

// SetStreamConsumer declares that the body is one message, which the consumer passes on in parts if it can.
func (r *Reader) SetStreamConsumer(c Consumer) { r.consumer, r.isStreamed = c, true }

// Read implements io.Reader.
func (r *Reader) Read(p []byte) (int, error) {
	allowed, err := r.Reserve()
	if err != nil {
		return 0, err
	}
	p = p[:min(int64(len(p)), allowed)]
	if r.charged == 0 && !r.isInBacklog {
		n, err := r.source.Read(p)
		r.read += int64(n)
		return n, err
	}
	pace := r.pace.Load()
	if pace == nil {
		pace = r.payer.NewPace(r.source.Interrupt)
		r.pace.Store(pace)
	}
	pace.Begin(true)
	n, err := r.source.Read(p)
	r.read += int64(n)
	r.err = pace.End(n)
	if r.err != nil {
		return 0, r.err
	}
	return n, err
}

// Reserve waits until the next Read need not wait for the budget. It returns how many bytes that Read may return.
func (r *Reader) Reserve() (allowed int64, err error) {
	if r.err == nil {
		allowed, r.err = r.reserve()
	}
	return allowed, r.err
}

func (r *Reader) reserve() (allowed int64, err error) {
	// Stop one byte short, because a consumer enlarges its buffer as soon as that is full.
	const free = Small - 1
	buffered := r.read
	if r.consumer != nil {
		buffered = int64(r.consumer.Buffered())
	}
	if r.isStreamed && !r.isInBacklog {
		if max(r.read, r.length) < free {
			return free - r.read, nil
		}
		r.isInBacklog = true
		if err := r.openHold().joinBacklog(); err != nil {
			return 0, err
		}
	}
	if buffered < free && (r.consumer != nil || r.length < free) {
		if r.charged > 0 { // the large event has been delivered
			r.hold.Swap(nil).Release()
			r.charged = 0
		}
		return free - buffered, nil
	}
	if r.weight == 0 {
		r.weight, err = r.source.Weigh()
		if err != nil {
			return 0, err
		}
	}
	size, allowed := r.estimate(buffered)
	switch {
	case size <= r.charged:
		return allowed, nil
	case r.isUpload && r.length >= 0:
		err = r.openHold().Reserve(r.ctx, size, min(r.length, uploadBuffers))
	case r.isUpload:
		err = r.openHold().Reserve(r.ctx, size, uploadBuffers)
	default:
		err = r.openHold().await(r.ctx, size, resultBuffers)
	}
	r.charged = size
	return allowed, err
}

// estimate returns the charge for a large message of which buffered bytes have been read, and how many more bytes that charge covers. A
// message of known length is charged at once, so that the budget does not fill up with halves of messages.
func (r *Reader) estimate(buffered int64) (size, allowed int64) {
	if length := min(r.length, maxBuffer); buffered <= length {
		return r.weight * length, length + 1 - buffered
	}
	next := ((buffered+1)/step + 1) * step
	// The buffers of package mcp grow fourfold.
	capacity := int64(step)
	for capacity < min(next, maxBuffer) {
		capacity *= 4
	}
	return max(capacity, next) + (r.weight-1)*next, next - 1 - buffered
}

func (r *Reader) openHold() *Hold {
	h := r.hold.Load()
	if h == nil {
		h = r.payer.NewHold()
		r.hold.Store(h)
	}
	if r.isReleased.Load() { // Release may have missed the new hold
		h.Release()
	}
	return h
}

// Release gives back the charge, and ends a wait for the budget. It may be called at any time, by any goroutine, and more than once.
func (r *Reader) Release() {
	r.isReleased.Store(true)
	r.hold.Load().Release()
	r.pace.Load().Stop()
}
