package admin

import (
	"compress/gzip"
	"net/http"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/route"
)

// A forwarding node drops the Content-Encoding header, so gzip bodies must also be recognized without it.
func TestGzipBodiesAreAcceptedUnlessCorruptOrTooLarge(t *testing.T) {
	b := newBench(t)
	packed := func(text string) string {
		var out strings.Builder
		w := gzip.NewWriter(&out)
		if _, err := w.Write([]byte(text)); err != nil {
			t.Fatal(err)
		}
		if err := w.Close(); err != nil {
			t.Fatal(err)
		}
		return out.String()
	}
	whole := packed(`{"documents":[` + document("/v1/agents/A", `{}`) + `]}`)
	for name, test := range map[string]struct {
		body   string
		status int
		says   string
	}{
		"whole":     {whole, http.StatusOK, `"created"`},
		"cut off":   {whole[:len(whole)/2], http.StatusBadRequest, ""},
		"corrupt":   {whole[:2] + "\x00" + whole[3:], http.StatusBadRequest, ""},
		"too large": {packed(`{"documents":["` + strings.Repeat("a", route.MaxBody) + `"]}`), http.StatusRequestEntityTooLarge, "too large"},
	} {
		t.Run(name, func(t *testing.T) {
			b.wants(b.do(wire.RoleOwner, http.MethodPost, wire.PathApply+"?dryRun=true", test.body), test.status, test.says)
		})
	}
	b.wants(b.do(wire.RoleOwner, http.MethodPost, wire.PathApply+"?dryRun=true", whole, "Content-Encoding", "gzip"), http.StatusOK,
		`"created"`)
}
