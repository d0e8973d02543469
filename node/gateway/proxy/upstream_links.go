package proxy

import (
	"cmp"
	"net/http"
	"strconv"
	"strings"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/node/gateway/filter"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
	"github.com/sallyport-gateway/sallyport/node/gateway/upstream"
)

// asksForLinks reports whether an upstream's response is error -32042, which MCP 2026-07-28 forbids (basic, Error Codes). An upstream
// that speaks both eras may send it in either.
func asksForLinks(m *mcp.Message) bool {
	return m.Error != nil && pipeline.ParseReplyError(m.Error).Code == mcp.CodeElicitationNeeded
}

// replyWithLinks gives a stateless client the links of an upstream's error -32042, in the forms in which it gets the gateway's own: as
// elicitations, as a failed tool result, or in error 1004. m must have passed the redactions and checks.
//
// The failed result has no mcp.MetaError, because programs trust the link in that member to be the gateway's.
func replyWithLinks(m *mcp.Message, req *pipeline.Request, f *filter.Filter, out *pipeline.Response) error {
	id, e := req.Message.ID, pipeline.ParseReplyError(m.Error)
	links := mcp.ElicitedLinks(e.Data)
	links = links[:min(len(links), upstream.MaxInputRequests)]
	if len(links) > 0 && req.MayElicitURL() {
		out.Outcome.Status = pipeline.InputRequired
		return out.Reply(http.StatusOK, mcp.ResultBody(id, mcp.InputRequired(mcp.LinksAsInput(links, upstreamInput)).JSON()))
	}
	f.NoteReply(mcp.Reply{IsError: true, Code: strconv.Itoa(e.Code)})
	server := "server " + req.Upstream.Name
	if len(links) == 0 {
		text := server + " needs the user to open a link, but its error has no web address that may be shown: " + e.Message
		return out.Reply(http.StatusOK, mcp.ErrorBody(id, mcp.CodeUpstream, text, nil))
	}
	const advice = "show the user the link, and repeat the request when they have finished"
	lines := []string{server + " needs the user to open a link: " + advice}
	for _, link := range links {
		lines = append(lines, strings.TrimSuffix(cmp.Or(link.Message, e.Message), ".")+": open "+link.URL)
	}
	text := strings.Join(lines, "\n")
	if req.Is("tools/call") {
		result := mcp.Object{{Name: "content", Value: pipeline.TextContent(text)}, {Name: "isError", Value: jsontext.Value("true")}}
		return out.Result(req, result)
	}
	data := mcp.Object{{Name: "advice", Value: mcp.Quote(advice)}, {Name: "url", Value: mcp.Quote(links[0].URL)}}
	return out.Reply(http.StatusOK, mcp.ErrorBody(id, mcp.CodeConnectNeeded, text, data.JSON()))
}
