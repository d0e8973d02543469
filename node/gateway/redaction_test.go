package gateway

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// replyInPieces makes the server s answer tool calls with the given result, written in chunks of at most size bytes.
func replyInPieces(s *server, mediaType, result string, size int) {
	s.intercept = func(w http.ResponseWriter, _ *http.Request, m serverMessage) bool {
		if m.Method != "tools/call" {
			return false
		}
		body := fmt.Appendf(nil, `{"jsonrpc":"2.0","id":%s,"result":{"resultType":"complete",%s}}`, m.ID, result)
		if w.Header().Set("Content-Type", mediaType); mediaType == "text/event-stream" {
			body = mcp.AppendEvent(nil, mcp.Event{Data: body})
		}
		for piece := range slices.Chunk(body, size) {
			// The test transport is an unbuffered pipe, so the gateway receives each chunk in a separate read.
			_, _ = w.Write(piece)
		}
		return true
	}
}

func TestSensitiveValuesSplitAcrossReadsAreRedacted(t *testing.T) {
	// The padding makes the response large enough for the gateway's fast path, which parses only the outer structure of a message.
	padding := strings.Repeat("é ", mcp.MinOutlined/2)
	result := func(email, escaped, card, ssn string) string {
		return `"content":[{"type":"text","text":"` + ssn + ` ` + padding + email + `"},{"type":"text","text":"{\"to\":\"` + escaped + `\"}"}],` +
			`"structuredContent":{"note":"` + padding + card + `","ssn":"` + ssn + `"}`
	}
	secret, redacted := result("jürgen@corp.example", `ada\\u0040corp.example`, "4111 1111 1111 1111", "078-05-1120"),
		result("[email]", "[email]", "[card]", "[hidden]")
	harmless := strings.Replace(result("a", `\\u0040`, "4111", "b"), `"ssn"`, `"other"`, 1)
	eachWay(t, func(t *testing.T, s *server, c caller) {
		c.apply(&raftfsm.PutRedaction{Redaction: raftfsm.Redaction{
			Name: "pii", Classes: []string{"email", "card"}, Fields: []string{"$..ssn"}, Action: raftfsm.RedactionMask,
		}})
		for _, mediaType := range []string{"application/json", "text/event-stream"} {
			for _, size := range []int{1, 7, 1 << 20} {
				replyInPieces(s, mediaType, secret, size)
				c.call("t").wants(redacted, "!corp.example", "!1111 1111", "!078-05")
			}
			replyInPieces(s, mediaType, harmless, 7)
			c.call("t").wants(harmless)
		}
	})
}

// The gateway's parser does not validate the inner JSON of large responses. Redaction must therefore reject malformed JSON, in which a
// lenient client could still find the hidden field.
func TestRedactionWithholdsALargeResultWithMalformedJSON(t *testing.T) {
	padding := `"pad":"` + strings.Repeat("x", mcp.MinOutlined) + `"`
	eachWay(t, func(t *testing.T, s *server, c caller) {
		c.apply(&raftfsm.PutRedaction{Redaction: raftfsm.Redaction{Name: "pii", Fields: []string{"$.ssn"}, Action: raftfsm.RedactionMask}})
		for _, members := range []string{`"ssn":null,"ssn":"078-05-1120"`, `ssn:"078-05-1120"`, `"a":[1},"ssn":"078-05-1120"`} {
			replyInPieces(s, "application/json", `"content":[],"structuredContent":{`+padding+`,`+members+`}`, 1<<20)
			c.call("t").wants("redaction pii withholds", "!078-05")
		}
	})
}
