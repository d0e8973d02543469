package bridge

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
)

func TestCallsCarryTheClientsName(t *testing.T) {
	node := legacyNode(t, func(w http.ResponseWriter, r *http.Request, m message) {
		name, err := mcp.DecodeHeaderValue(r.Header.Get(mcp.HeaderClientName))
		if m.Method != "tools/call" || err != nil {
			w.WriteHeader(http.StatusMethodNotAllowed)
			return
		}
		answerJSON(w, http.StatusOK, result(m, string(mcp.Quote(name))))
	})
	legacy := connect(t, node.URL)
	legacy.initialize()
	legacy.send(`{"jsonrpc":"2.0","id":1,"method":"tools/call","params":{"name":"t"}}`)
	legacy.expect(`{"jsonrpc":"2.0","id":1,"result":"c"}`)

	for info, want := range map[string]string{
		`{"name":"code"}`:                            "code",
		`{"name":"code","title":"Édit\r\nX: y"}`:     "Édit\r\nX: y",
		`{"name":"` + strings.Repeat("é", 99) + `"}`: strings.Repeat("é", 64),
		`{"name":7}`: "",
	} {
		c := connect(t, node.URL)
		meta := fmt.Sprintf(`"_meta":{%q:%s,`, mcp.MetaClientInfo, info)
		c.send(strings.Replace(modern("1", "tools/call", `,"name":"t"`), `"_meta":{`, meta, 1))
		c.expect(fmt.Sprintf(`{"jsonrpc":"2.0","id":1,"result":%s}`, mcp.Quote(want)))
	}
}
