package permit

import (
	"strings"
	"testing"
	"unicode"
	"unicode/utf8"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
)

func FuzzExcerptIsOneShortLineWithoutSecrets(f *testing.F) {
	const secret = "Wq81zL0pPx7aYt3m"
	f.Add(true, []byte("<style>p {}</style><p>Not\nallowed<script>"))
	f.Add(false, []byte("\x1b[2J\xff"+strings.Repeat("é", 300)))
	f.Add(false, []byte(strings.Repeat("x", maxExcerpt-10)+secret))
	f.Fuzz(func(t *testing.T, isHTML bool, body []byte) {
		r := Refusal{isHTML: isHTML, secrets: []crypto.Secret{crypto.SecretString(secret)}}
		r.Add(body)
		got := r.excerpt(func(text string) string { return text })
		if len(got) > maxExcerpt+len("…") || !utf8.ValidString(got) || strings.ContainsFunc(got, unicode.IsControl) {
			t.Errorf("the excerpt is %q, want at most %d bytes of printable text", got, maxExcerpt)
		}
		if strings.Contains(got, secret[:8]) {
			t.Errorf("the excerpt is %q, want the secret masked", got)
		}
	})
}

func TestUpstreamsRefusalIsSharedOnlyAmongCallersWithTheSameCredential(t *testing.T) {
	for name, test := range map[string]struct {
		other pipeline.Identity
		want  bool
	}{
		"caller":            {pipeline.Identity{Caller: "B", CallerIndex: 2, Token: "t2", ClientSession: "s2"}, true},
		"account":           {pipeline.Identity{Account: "corp#bob"}, false},
		"presented token":   {pipeline.Identity{Bearer: [32]byte{1}}, false},
		"forwarded headers": {pipeline.Identity{Headers: [32]byte{1}}, false},
	} {
		if got := hasSameCredential(pipeline.Identity{}, test.other); got != test.want {
			t.Errorf("with another %s, hasSameCredential = %t, want %t", name, got, test.want)
		}
	}
}
