package compression

import (
	"bytes"
	"compress/gzip"
	"io"
	"strings"
	"testing"
)

func TestTextSharedByManyResponsesIsCompressedOnlyOnce(t *testing.T) {
	const secret, guess = "k3Jq9xZp7Lm2Vb8Nw4Rt", "tR4wN8bV2mL7pZx9qJ3k"
	text, compressions := strings.Repeat(secret, 100), 0
	parts := Share([]byte(text), len(text)/2, func(int) { compressions++ })
	sizes := map[string]int{}
	for _, own := range []string{secret, guess, ""} {
		var sent bytes.Buffer
		w := NewWriter(&sent, Fast)
		_, _ = io.WriteString(w, own)
		for _, part := range parts {
			_ = w.WriteShared(part)
		}
		_, _ = io.WriteString(w, own)
		_ = w.Close()
		sizes[own] = sent.Len()
		r, err := gzip.NewReader(&sent)
		if err != nil {
			t.Fatal(err)
		}
		if got, err := io.ReadAll(r); err != nil || string(got) != own+text+own {
			t.Errorf("read %.60q (err %v), want the shared text between two of %q", got, err, own)
		}
	}
	if compressions != len(parts) {
		t.Errorf("%d parts were compressed %d times, want each once", len(parts), compressions)
	}
	if sizes[secret] != sizes[guess] || sizes[""] > len(text)/4 {
		t.Errorf("got the sizes %v, want small ones that do not show which guess is in the shared text", sizes)
	}
}
