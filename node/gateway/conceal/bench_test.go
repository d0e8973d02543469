package conceal

import (
	"encoding/base64"
	"io"
	"math/rand/v2"
	"strings"
	"testing"
)

// newToken returns random text that resembles a signed access token.
func newToken() string {
	random := make([]byte, 900)
	_, _ = rand.NewChaCha8([32]byte{1}).Read(random)
	return "eyJhbGciOiJSUzI1NiIsInR5cCI6IkpXVCJ9." + base64.RawURLEncoding.EncodeToString(random)
}

// answers returns sample tool results. As in real results, the text often contains JSON.
func answers() map[string]string {
	row := `{"id":4711,"name":"Ada Lovelace","city":"London","url":"https://crm.example/customers/4711","total":129.95},` + "\n"
	texts := map[string]string{
		"text": "The quick brown fox jumps over 13 lazy dogs. ", "JSON": inJSON(row),
		"JSON with escaped slashes": inJSON(slashesEscaped(row)),
	}
	answers := map[string]string{}
	for size, length := range map[string]int{"1KB": 1 << 10, "1MB": 1 << 20} {
		for name, text := range texts {
			text = strings.Repeat(text, length/len(text))
			answers[size+" of "+name] = `{"jsonrpc":"2.0","id":17,"result":{"content":[{"type":"text","text":"` + text + `"}]}}`
		}
	}
	return answers
}

func TestMaskingAResponseWithoutSecretsDoesNotAllocate(t *testing.T) {
	secrets := holding("Bearer " + newToken())
	for name, answer := range answers() {
		text := []byte(answer)
		if n := testing.AllocsPerRun(10, func() { secrets.Mask(text) }); n != 0 {
			t.Errorf("%s: %.0f allocations, want 0", name, n)
		}
	}
}

func BenchmarkIn(b *testing.B) {
	secrets := holding("Bearer " + newToken())
	for name, answer := range answers() {
		b.Run(name, func(b *testing.B) {
			text := []byte(answer)
			b.SetBytes(int64(len(text)))
			b.ReportAllocs()
			for b.Loop() {
				secrets.Mask(text)
			}
		})
	}
}

func BenchmarkReader(b *testing.B) {
	secrets := holding("Bearer " + newToken())
	answer, buffer := strings.NewReader(""), make([]byte, 32<<10)
	body := io.NopCloser(answer)
	text := answers()["1KB of JSON"]
	b.ReportAllocs()
	for b.Loop() {
		answer.Reset(text)
		r := secrets.Reader(body)
		for {
			if _, err := r.Read(buffer); err != nil {
				break
			}
		}
	}
}

func BenchmarkNew(b *testing.B) {
	header := "Bearer " + newToken()
	b.ReportAllocs()
	for b.Loop() {
		holding(header)
	}
}
