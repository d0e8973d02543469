package corpus

import (
	"bytes"
	"compress/gzip"
	"encoding/json"
	"errors"
	"testing"
)

// The benchmarks' sample tool results must not compress better than real ones, or the gateway would seem too fast on slow networks.
func TestSampleToolResultsCompressAboutFourfold(t *testing.T) {
	for _, shape := range Shapes() {
		result := Result(shape, 200_000)
		if !json.Valid(result) || len(result) < 190_000 || len(result) > 210_000 {
			t.Errorf("%s: got %d bytes, want about 200,000 of valid JSON", shape, len(result))
		}
		for _, level := range []int{gzip.BestSpeed, gzip.DefaultCompression} {
			var compressed bytes.Buffer
			w, err := gzip.NewWriterLevel(&compressed, level)
			if err != nil {
				t.Fatal(err)
			}
			if _, err := w.Write(result); errors.Join(err, w.Close()) != nil {
				t.Fatalf("compress %s: %v", shape, err)
			}
			factor := float64(len(result)) / float64(compressed.Len())
			t.Logf("%s at level %d: %.2f", shape, level, factor)
			if factor < 3.3 || factor > 4.8 {
				t.Errorf("%s compresses %.1f-fold at level %d, want 3.3 to 4.8", shape, factor, level)
			}
		}
	}
}
