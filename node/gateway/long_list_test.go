package gateway

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/health"
	"github.com/sallyport-gateway/sallyport/internal/mcp"
)

func TestListOfManyPagesIsReadToItsEnd(t *testing.T) {
	withRestrictedTool(t, func(t *testing.T, s *server, c caller) {
		pages := append(slices.Repeat([]string{""}, 200), "delete last")
		c.agent("B", "").listAs(s, pages...)
		c.agent("C", "").ask("tools/list", "").wants("u__last", "!unavailable")
		c.wantsStoredTools("delete", "last") // only a complete list shows that "search" has gone
	})
}

func TestEndlessListIsReportedAndProvesNoToolGone(t *testing.T) {
	withRestrictedTool(t, func(t *testing.T, s *server, c caller) {
		time.Sleep(time.Second)
		s.pages = map[string]string{"": `"tools":[],"nextCursor":"a"`, "a": `"tools":[],"nextCursor":"b"`, "b": `"tools":[],"nextCursor":"a"`}
		before := s.count("tools/list")
		c.agent("B", "").ask("tools/list", "").wants(`"sallyport/unavailable":{"u":"the server's list has more than 1000 pages"`)
		if got := s.count("tools/list") - before; got > mcp.MaxListPages {
			t.Errorf("the server was asked for %d pages, want at most %d", got, mcp.MaxListPages)
		}
		c.wantsStoredTools("delete", "search")
		conditions := c.gateway.aggregate.Conditions()
		if !slices.ContainsFunc(conditions, func(c health.Condition) bool { return strings.Contains(c.Message, "more than 1000 pages") }) {
			t.Errorf("got the conditions %+v, want one about the pages", conditions)
		}
	})
}

func TestListWhoseLaterPageIsAnUnknownMethodIsReported(t *testing.T) {
	withRig(t, func(_ *testing.T, r *rig) {
		s := &server{modern: true, intercept: func(w http.ResponseWriter, _ *http.Request, m serverMessage) bool {
			if !strings.Contains(string(m.Params), `"cursor"`) {
				return false
			}
			w.Header().Set("Content-Type", "application/json")
			fmt.Fprintf(w, `{"jsonrpc":"2.0","id":%s,"error":{"code":-32601,"message":"no"}}`, m.ID)
			return true
		}}
		s.setTools("first", "second")
		r.upstream("u", s)
		r.agent("A", "").ask("tools/list", "").wants("sallyport/unavailable", "!u__first")
	})
}
