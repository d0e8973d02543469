package compression

import (
	"bytes"
	"compress/flate"
	"compress/gzip"
	"errors"
	"io"
	"math/rand/v2"
	"net/http"
	"strings"
	"testing"
	"testing/iotest"

	"pgregory.net/rapid"
)

func TestGzipIsRecognizedInAcceptEncoding(t *testing.T) {
	for header, want := range map[string]bool{
		"gzip": true, "GZIP": true, "x-gzip": true, "gzip, deflate, br, zstd": true, "br;q=1.0 , gzip ; Q=0.5": true, "br\ngzip": true,
		"": false, "identity": false, "*": false, "gzipped": false, "gzip;q=0": false, "gzip;q=0.000, *": false, "gzip, gzip;q=0": false,
		"gzip;q=NaN": false, "gzip;q=": false,
	} {
		if got := IsAccepted(strings.Split(header, "\n")); got != want {
			t.Errorf("IsAccepted(%q) = %t, want %t", header, got, want)
		}
	}
}

func FuzzIsAccepted(f *testing.F) {
	f.Add("br, gzip;q=0.5")
	f.Fuzz(func(t *testing.T, header string) {
		if IsAccepted([]string{header, "gzip;q=0"}) {
			t.Errorf("%q overrides a refusal", header)
		}
	})
}

// drained is a reader that fails when its buffer is empty. A real connection would block at that point.
type drained struct{ *bytes.Buffer }

func (d drained) Read(p []byte) (int, error) {
	if d.Len() == 0 {
		return 0, errors.New("the reader would wait")
	}
	return d.Buffer.Read(p)
}

func decoded(body io.Reader, limit int64) io.Reader {
	resp := &http.Response{Header: http.Header{"Content-Encoding": {"gzip"}}, Body: io.NopCloser(body)}
	Decode(resp, limit)
	return resp.Body
}

func TestCompressedMessageIsReadableWithoutWaitingForTheNext(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var sent, arrived, all bytes.Buffer
		effort := rapid.SampledFrom([]Effort{Fast, Thorough}).Draw(t, "effort")
		w, r := NewWriter(io.MultiWriter(&sent, &arrived), effort), decoded(drained{&arrived}, NoLimit)
		for _, size := range rapid.SliceOfN(rapid.SampledFrom([]int{1, 100, partSize - 1, partSize, 2*partSize + 1}), 0, 4).Draw(t, "sizes") {
			message := bytes.Repeat([]byte("record "), size)[:size]
			if rapid.Bool().Draw(t, "random") {
				_, _ = rand.NewChaCha8([32]byte{}).Read(message)
			}
			all.Write(message)
			if rapid.Bool().Draw(t, "stored") {
				_ = w.Store(message)
			} else {
				_, _ = w.Write(message)
				_ = w.Flush()
			}
			got := make([]byte, size)
			if _, err := io.ReadFull(r, got); err != nil || !bytes.Equal(got, message) || w.pending.Bytes != nil || w.history.Bytes != nil {
				t.Fatalf("a message of %d bytes is not readable at once, or its memory is kept (err %v)", size, err)
			}
		}
		_ = w.Close()
		standard, err := gzip.NewReader(&sent)
		if err != nil {
			t.Fatal(err)
		}
		standard.Multistream(false)
		if got, err := io.ReadAll(standard); err != nil || !bytes.Equal(got, all.Bytes()) || sent.Len() > 0 {
			t.Fatalf("the standard library reads %d bytes (err %v), want %d in one member", len(got), err, all.Len())
		}
	})
}

func randomBytes(size int) []byte {
	random := make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{}).Read(random)
	return random
}

func TestCompressedSizeOfAMessageDoesNotDependOnEarlierOnes(t *testing.T) {
	endings := map[string]func(*Writer){
		"Flush":       func(w *Writer) { _ = w.Flush() },
		"Store":       func(w *Writer) { _ = w.Store([]byte("event")) },
		"WriteShared": func(w *Writer) { _ = w.WriteShared(Share([]byte("list"), partSize, func(int) {})[0]) },
		// The next message may get the same compressor from the pool, while this one is unfinished.
		"another caller": func(w *Writer) { *w = *NewWriter(w.to, w.effort) },
	}
	for _, effort := range []Effort{Fast, Thorough} {
		for _, size := range []int{1000, partSize, 2 * partSize} {
			for name, end := range endings {
				var sent bytes.Buffer
				w, secret := NewWriter(&sent, effort), randomBytes(1000)
				_, _ = w.Write(bytes.Repeat(secret, size)[:size])
				end(w)
				sent.Reset()
				_, _ = w.Write(secret)
				if _ = w.Flush(); sent.Len() < len(secret) {
					t.Errorf("effort %d, after %d bytes and %s: a guess of %d random bytes became %d", effort, size, name, len(secret), sent.Len())
				}
			}
		}
	}
}

func TestThoroughPartsReferToThePreviousPartAndHoldNoMore(t *testing.T) {
	const period = windowSize / 2
	var sent bytes.Buffer
	w, block := NewWriter(&sent, Thorough), randomBytes(period)
	for written := period; written <= 8*partSize; written += period {
		before := sent.Len()
		_, _ = w.Write(block)
		if written%partSize == 0 && sent.Len() == before {
			t.Fatalf("the part that ends at %d is held back", written)
		}
		if held := cap(w.pending.Bytes) + cap(w.history.Bytes); held > partSize+windowSize {
			t.Fatalf("the writer holds %d bytes, want %d at most", held, partSize+windowSize)
		}
	}
	if sent.Len() > 2*period {
		t.Errorf("repetitions of %d random bytes became %d, want the bytes only once", period, sent.Len())
	}
}

func zipped(text string) string {
	var out strings.Builder
	w := gzip.NewWriter(&out)
	_, _ = io.WriteString(w, text)
	_ = w.Close()
	return out.String()
}

func TestDecodeDecompressesValidGzipUpToTheSizeLimit(t *testing.T) {
	const limit = 1000
	full := strings.Repeat("x", limit)
	for name, test := range map[string]struct {
		body, want string
		err        error
	}{
		"empty":                    {},
		"at the limit":             {body: zipped(full), want: full},
		"over the limit":           {body: zipped(full + "x"), err: ErrTooLarge},
		"members":                  {body: zipped("a") + zipped("") + zipped("b"), want: "ab"},
		"members over the limit":   {body: zipped(full) + zipped("x"), err: ErrTooLarge},
		"cut short":                {body: zipped(full)[:20], err: io.ErrUnexpectedEOF},
		"not compressed after all": {body: `{"jsonrpc":"2.0"}`, err: gzip.ErrHeader},
		"wrong checksum":           {body: gzipHeader + finalBlock + "\x01\x00\x00\x00\x00\x00\x00\x00", err: gzip.ErrChecksum},
	} {
		got, err := io.ReadAll(decoded(iotest.OneByteReader(strings.NewReader(test.body)), limit))
		if !errors.Is(err, test.err) || (err == nil && string(got) != test.want) || len(got) > limit {
			t.Errorf("%s: got %d bytes (err %v), want %d (err %v)", name, len(got), err, len(test.want), test.err)
		}
	}
}

func TestCompleteGzipMemberIsDecompressedWithoutWaitingForMoreInput(t *testing.T) {
	got := make([]byte, 100)
	if n, err := decoded(drained{bytes.NewBufferString(zipped("event"))}, NoLimit).Read(got); err != nil || string(got[:n]) != "event" {
		t.Errorf("read %q (err %v), want the event", got[:n], err)
	}
}

func TestGzipBackReferenceCannotReadAnEarlierBody(t *testing.T) {
	secret := strings.Repeat("another caller's result ", 20)
	thief := bytes.NewBufferString(gzipHeader)
	w, _ := flate.NewWriterDict(thief, flate.BestCompression, []byte(secret))
	_, _ = io.WriteString(w, secret)
	_ = w.Close()
	// A leak is possible only if both reads get the same decompressor from a sync.Pool. That is not guaranteed, so try 20 times.
	for range 20 {
		_, _ = io.ReadAll(decoded(strings.NewReader(zipped(secret)), NoLimit))
		if got, err := io.ReadAll(decoded(bytes.NewReader(thief.Bytes()), NoLimit)); err == nil || bytes.Contains(got, []byte("caller")) {
			t.Fatalf("read %q (err %v), want an error", got, err)
		}
	}
}

func FuzzDecode(f *testing.F) {
	f.Add([]byte(zipped("a") + zipped("b")))
	f.Fuzz(func(t *testing.T, body []byte) {
		const limit = 100
		got, err := io.ReadAll(decoded(bytes.NewReader(body), limit))
		if len(got) > limit {
			t.Fatalf("read %d bytes, want %d at most", len(got), limit)
		}
		if standard, refusal := gzip.NewReader(bytes.NewReader(body)); err == nil && refusal == nil {
			if want, refusal := io.ReadAll(standard); refusal == nil && !bytes.Equal(got, want) {
				t.Errorf("read %q, want %q", got, want)
			}
		}
	})
}
