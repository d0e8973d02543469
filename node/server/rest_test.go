package server

import (
	"bytes"
	"compress/gzip"
	"context"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/modelcontextprotocol/go-sdk/mcp"

	"github.com/sallyport-gateway/sallyport/internal/health"
	"github.com/sallyport-gateway/sallyport/node/audit"
	"github.com/sallyport-gateway/sallyport/node/policy/approval"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestRESTAPIServesClientsOfBothErasWithoutBeingAskedForItsTools(t *testing.T) {
	t.Parallel()
	f, api := launchWithNotes(t, "")
	rt := f.protocols()["HTTP/2.0"]
	session := f.openSession(rt, "notes")
	for name, list := range map[string]*http.Request{
		"modern": f.message("notes", "1", "tools/list", ""),
		"legacy": f.legacy("notes", session, "1", "tools/list", "{}"),
	} {
		_, body := f.do(rt, list)
		names, _ := parseListItems(t, body)
		want := []string{"addNote", "deleteNote", "getNote", "hasNote", "listNotes"}
		assertThat(t, name+": the operations as tools", slices.Equal(names, want), body)
	}
	_, body := f.do(rt, f.message("notes", "1", "prompts/list", ""))
	assertThat(t, "no prompts", strings.Contains(body, "-32601"), body)
	_, body = f.do(rt, toAggregateEndpoint(f.message("notes", "1", "resources/list", "")))
	_, missing := parseListItems(t, body)
	assertThat(t, "no complaint at /mcp about a server without resources", len(missing) == 0, body)
	// At 404, a client would give up its session.
	stream, err := rt.RoundTrip(f.request(http.MethodGet, "notes", "", "Accept", "text/event-stream", "Mcp-Session-Id", session))
	assertSucceeds(t, err)
	defer stream.Body.Close()
	assertThat(t, "a stream, or 405", stream.StatusCode == http.StatusOK || stream.StatusCode == http.StatusMethodNotAllowed, stream.Status)
	assertThat(t, "no request for any list", len(api.take()) == 0)

	_, body = f.do(rt, f.legacy("notes", session, `"x"`, "tools/call", `{"name":"getNote","arguments":{"id":"a b;{c}"}}`))
	assertThat(t, "the result under the client's id", strings.Contains(body, `"id":"x"`) && strings.Contains(body, `{\"done\":true}`), body)
	got := api.takeOne(t)
	assertThat(t, "an escaped path below the URL", got.RequestURI == "/v1/notes/a%20b%3B%7Bc%7D", got.RequestURI)
	for name := range got.Header {
		isForeign := strings.HasPrefix(name, "Mcp-") || name == "Authorization" || strings.HasPrefix(name, "Content-")
		assertThat(t, "no header of MCP, of the caller's token or of a body", !isForeign, name)
	}
}

func TestResponseOfARESTAPIBecomesAToolResult(t *testing.T) {
	t.Parallel()
	f, api := launchWithNotes(t, "")
	var zipped bytes.Buffer
	zip := gzip.NewWriter(&zipped)
	_, _ = zip.Write([]byte("unzipped"))
	assertSucceeds(t, zip.Close())
	omitted := func(mediaType string, size int) string {
		return fmt.Sprintf(`{"omitted":"the body is neither an image nor text in UTF-8","type":%q,"bytes":%d}`, mediaType, size)
	}
	const ok, contentType = `{"status":200}`, "Content-Type"
	large, download := strings.Repeat(`"é`+"\n", 500_000), strings.Repeat("x", 17<<20)
	for name, c := range map[string]struct {
		status int
		body   string
		header []string
		want   []string
	}{
		"long number":     {200, `{"n": 9007199254740993}`, nil, []string{`{"n": 9007199254740993}`, ok}},
		"+json":           {200, `{}`, []string{contentType, "application/problem+json; charset=utf-8"}, []string{`{}`, ok}},
		"byte order mark": {200, "\uFEFF{}", nil, []string{`{}`, ok}},
		"large text":      {200, large, []string{contentType, "text/csv"}, []string{large, ok}},
		"no content":      {204, "", nil, []string{`{"status":204}`}},
		"gzip":            {200, zipped.String(), []string{"Content-Encoding", "gzip"}, []string{"unzipped", ok}},
		"empty gzip":      {200, "", []string{"Content-Encoding", "gzip"}, []string{ok}},
		"unknown coding":  {200, "abc", []string{"Content-Encoding", "br"}, []string{omitted("application/json", 3), ok}},
		"PDF":             {200, "%PDF-1.4", []string{contentType, "application/pdf"}, []string{omitted("application/pdf", 8), ok}},
		"UTF-16":          {200, "a\x00b\x00", []string{contentType, "text/plain"}, []string{omitted("text/plain", 4), ok}},
		"invalid UTF-8":   {200, "\xff", nil, []string{omitted("application/json", 1), ok}},
		"download": {
			200, download,
			[]string{contentType, "application/zip", "Content-Length", strconv.Itoa(len(download))},
			[]string{omitted("application/zip", len(download)), ok},
		},
		"next page": {200, "[]", []string{"Link", "</n?p=2>; rel=next"}, []string{"[]", `{"status":200,"link":"</n?p=2>; rel=next"}`}},
		"not found": {404, "no such note", nil, []string{"no such note", `{"status":404}`}},
		"throttled": {429, "", []string{"Retry-After", "7"}, []string{`{"status":429,"retryAfter":"7"}`}},
		"redirect":  {307, "", []string{"Location", "/v2/n"}, []string{`{"status":307,"location":"/v2/n"}`}},
	} {
		api.answerWith(c.status, c.body, c.header...)
		reply := f.callOperation("notes", "getNote", `{"id":"1"}`)
		var blocks []string
		for _, block := range reply.Result.Content {
			blocks = append(blocks, block.Text)
		}
		if !slices.Equal(blocks, c.want) || reply.Result.IsError != (c.status >= 300) || reply.httpStatus != http.StatusOK {
			t.Errorf("%s: got %d %.300s, want the blocks %.300q, and an error only outside 2xx", name, reply.httpStatus, reply.text, c.want)
		}
		api.takeOne(t)
	}

	api.answerWith(http.StatusOK, "\x89PNG", contentType, "image/png")
	image := f.callOperation("notes", "getNote", `{"id":"1"}`).Result.Content[0]
	assertThat(t, "an image", image.Type == "image" && image.MimeType == "image/png" && image.Data == "iVBORw==", image)

	api.answerWith(http.StatusOK, "", "Content-Length", "5000")
	reply := f.callOperation("notes", "hasNote", `{"id":"1"}`)
	assertThat(t, "only the status after HEAD", len(reply.Result.Content) == 1 && reply.head() == ok, reply.text)

	for name, body := range map[string]string{"a large body": download, "a body whose escapes are large": strings.Repeat("\x01", 3<<20)} {
		api.answerWith(http.StatusOK, body)
		reply = f.callOperation("notes", "getNote", `{"id":"1"}`)
		isRefused := strings.Contains(reply.text, "16 MiB") && strings.Contains(reply.text, "may have run")
		assertThat(t, name+" to be refused", isRefused, len(reply.text))
	}
}

func TestLargeResponseOfARESTAPIIsChargedWithItsCopiesUntilItIsDelivered(t *testing.T) {
	t.Parallel()
	const size = 8 << 20
	f, api := launchWithNotes(t, "")
	used := func() float64 {
		_, rest, _ := strings.Cut(f.scrapeMetrics(), "\nsallyport_memory_budget_used_bytes ")
		n, _ := strconv.ParseFloat(strings.Fields(rest)[0], 64)
		return n
	}
	api.answerWith(http.StatusOK, strings.Repeat("x", size), "Content-Length", strconv.Itoa(size))
	unread, err := f.protocols()["HTTP/2.0"].RoundTrip(f.modern("notes", "1", "getNote", `{"id":"1"}`))
	assertSucceeds(t, err)
	assertThat(t, "four times the size in the budget", used() >= 4*size, used())
	n, err := io.Copy(io.Discard, unread.Body)
	assertThat(t, "the whole result", n > size && err == nil && unread.Body.Close() == nil, n, err)
	f.waitFor("the memory to be given back", func() bool { return used() == 0 })
}

func TestClientsAtTheMergedEndpointHearOfANewDescription(t *testing.T) {
	t.Parallel()
	f, api := launchWithNotes(t, "")
	changed := make(chan struct{}, 8)
	client := mcp.NewClient(&mcp.Implementation{Name: "editor"}, &mcp.ClientOptions{
		ToolListChangedHandler: func(context.Context, *mcp.ToolListChangedRequest) { changed <- struct{}{} },
	})
	network := &http.Client{Transport: bearer{f.protocols()["HTTP/2.0"], f.token}}
	session, err := client.Connect(t.Context(), &mcp.StreamableClientTransport{Endpoint: f.URL() + "/mcp", HTTPClient: network}, nil)
	assertSucceeds(t, err)
	defer session.Close()
	has := func(name string) bool {
		list, err := session.ListTools(t.Context(), nil)
		assertSucceeds(t, err)
		return slices.ContainsFunc(list.Tools, func(tool *mcp.Tool) bool { return tool.Name == name })
	}
	assertThat(t, "the first description's tool", has("notes__listNotes"))
	renamed := strings.Replace(notesDescription, "listNotes", "findNotes", 1)
	f.assertAdmin(f.put("upstreams/notes", restSpec(api.URL+"/v1/", renamed, "")), http.StatusOK, "adds the tool findNotes")
	f.waitFor("a notification", func() bool { return len(changed) > 0 })
	assertThat(t, "only the new name", has("notes__findNotes") && !has("notes__listNotes"))
	result, err := session.CallTool(t.Context(), &mcp.CallToolParams{Name: "notes__findNotes"})
	assertThat(t, "a result that the SDK accepts", err == nil && !result.IsError && len(result.Content) == 2, result, err)
}

func TestOperationIsSentOnceIfItsConnectionBreaks(t *testing.T) {
	t.Parallel()
	f, api := launchWithNotes(t, "")
	for tool, arguments := range map[string]string{
		"getNote": `{"id":"1"}`, "deleteNote": `{"id":"1"}`, "addNote": `{"text":"` + strings.Repeat("x", 100_000) + `"}`,
	} {
		api.answerWith(http.StatusOK, "{}")
		f.callOperation("notes", tool, arguments) // leaves an idle connection
		api.take()
		api.handle(func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) })
		reply := f.callOperation("notes", tool, arguments)
		assertThat(t, tool+": a warning", strings.Contains(reply.text, "may have run"), reply.text)
		api.takeOne(t)
	}
}

func TestOperationEndsWithItsTimeoutOrItsCaller(t *testing.T) {
	t.Parallel()
	f, api := launchWithNotes(t, `,"timeout":"300ms"`)
	var timedOut atomic.Bool
	api.handle(func(_ http.ResponseWriter, r *http.Request) {
		<-r.Context().Done()
		timedOut.Store(true)
	})
	f.waitFor("a call that times out after it was sent", func() bool { // on a stalled machine, one may time out before
		reply := f.callOperation("notes", "getNote", `{"id":"1"}`)
		return strings.Contains(reply.text, "did not respond") && strings.Contains(reply.text, "may have run")
	})
	f.waitFor("the API's request to end", timedOut.Load)

	// This response has begun, so only the caller's departure ends it.
	f.assertAdmin(f.put("upstreams/notes", restSpec(api.URL+"/v1/", notesDescription, "")), http.StatusOK, "")
	ended := make(chan struct{}, 1)
	ctx, leave := context.WithCancel(t.Context())
	api.handle(func(w http.ResponseWriter, r *http.Request) {
		_ = http.NewResponseController(w).Flush()
		leave()
		<-r.Context().Done()
		ended <- struct{}{}
	})
	_, err := f.protocols()["HTTP/2.0"].RoundTrip(f.modern("notes", "1", "getNote", `{"id":"1"}`).WithContext(ctx))
	assertFailsWith(t, err, "canceled")
	<-ended
}

func TestUnfitArgumentsAreRefusedBeforeAnybodyIsAskedToApprove(t *testing.T) {
	t.Parallel()
	f, api := launchWithNotes(t, "")
	f.policy("approval", `@approval("leads") forbid (principal, action, resource == Tool::"notes/deleteNote");`)
	for _, tool := range []string{"getNote", "deleteNote"} {
		reply := f.callOperation("notes", tool, `{"id":["7"]}`)
		assertThat(t, tool+": a result for the model", reply.Result.IsError && strings.Contains(reply.body(), "was not sent"), reply.text)
		assertThat(t, tool+": no warning", !strings.Contains(reply.text, "may have run"), reply.text)
	}
	reply := f.callOperation("notes", "exportNotes", `{}`)
	assertThat(t, "an unknown tool to be named", strings.Contains(reply.text, "exportNotes"), reply.text)
	assertThat(t, "no request, and no approval", len(api.take()) == 0 && len(slices.Collect(f.cluster.Read().Approvals())) == 0)
}

func TestApprovalIsSpentWhateverStatusARESTAPIReturns(t *testing.T) {
	t.Parallel()
	f, api := launchWithNotes(t, "")
	p := newPeople(t, onlyModernEra, f)
	p.apply("Role", "roles/leads", `{"users":["corp#lead"]}`)
	p.apply("Cluster", "clusters/default", `{"publicURL":"`+publicAddress+`","approvalWait":"1s"}`)
	f.apply(&raftfsm.PutUser{User: raftfsm.User{ID: "corp#lead", IdP: "corp", Subject: "lead"}})
	f.policy("approval", `@approval("leads") forbid (principal, action, resource == Tool::"notes/deleteNote");`)
	for _, status := range []int{403, 302} {
		arguments := fmt.Sprintf(`{"id":"%d"}`, status)
		id := pendingApproval.FindStringSubmatch(f.callOperation("notes", "deleteNote", arguments).text)[1]
		stored, _ := f.cluster.Read().Approval(id)
		decided := *stored
		decided.Decisions = []raftfsm.ApprovalDecision{{User: "corp#lead", Time: time.Now().UnixMilli(), For: []string{"leads"}}}
		decided.State = raftfsm.ApprovalApproved
		f.apply(&raftfsm.PutApproval{Approval: decided, Expect: stored.ModifyIndex})
		api.answerWith(status, "", "WWW-Authenticate", `Bearer resource_metadata="`+api.URL+`"`)
		reply := f.callOperation("notes", "deleteNote", arguments)
		assertThat(t, "the status as a result", reply.Result.IsError && strings.Contains(reply.head(), strconv.Itoa(status)), reply.text)
		api.takeOne(t)
		f.waitFor("the approval to count as used", func() bool {
			stored, _ := f.cluster.Read().Approval(id)
			return stored.Outcome == string(approval.Failed)
		})
	}
}

func TestOnlyOutagesOfARESTAPICountAgainstItsHealth(t *testing.T) {
	t.Parallel()
	f, api := launchWithNotes(t, "")
	callOften := func(status int) {
		api.answerWith(status, "{}")
		for range 6 {
			f.callOperation("notes", "getNote", `{"id":"1"}`)
		}
	}
	f.assertAdmin(f.admin(http.MethodPost, "/v1/upstreams/notes/tools", ""), http.StatusOK, "getNote")
	for _, status := range []int{403, 404, 429, 500} {
		callOften(status)
	}
	got := f.condition("upstream/notes")
	assertThat(t, "no verdict from lists and from failures that a caller can provoke", got.State == health.Unknown, got)

	f.assertAdmin(f.admin(http.MethodPost, "/v1/upstreams/notes/tools", ""), http.StatusOK, "getNote")
	f.assertAdmin(f.admin(http.MethodGet, "/v1/health", ""), http.StatusOK, `"subject":"notes","state":"warning"`)

	callOften(http.StatusServiceUnavailable)
	f.waitFor("a failing server", func() bool { return f.condition("upstream/notes").State == health.Failing })
	f.assertAdmin(f.admin(http.MethodPost, "/v1/upstreams/notes/tools", ""), http.StatusOK, "getNote")
	api.take()
	f.upstreamHealth.ProbeUpstreams(t.Context())
	probe := api.take()[0]
	assertThat(t, "a probe that calls no operation", probe.Request.Method == http.MethodHead && probe.RequestURI == "/v1/", probe.RequestURI)
	assertThat(t, "neither a list nor a failed probe to clear the outage", f.condition("upstream/notes").State == health.Failing)

	api.answerWith(http.StatusInternalServerError, "")
	f.upstreamHealth.ProbeUpstreams(t.Context())
	f.waitFor("any other answer to a probe to end the outage", func() bool { return f.condition("upstream/notes").State == health.OK })
}

func TestAuditLogGetsTheStatusOfAFailedOperationButNotItsText(t *testing.T) {
	t.Parallel()
	f, api := launchWithNotes(t, "")
	for _, status := range []int{404, 429} {
		api.answerWith(status, "there is no note about the merger")
		f.callOperation("notes", "getNote", `{"id":"merger"}`)
		f.waitFor("the status in a record", func() bool {
			return slices.ContainsFunc(f.records(audit.Filter{Upstream: "notes"}), func(r audit.Record) bool {
				return strings.Contains(r.Refusal, strconv.Itoa(status))
			})
		})
	}
	text := fmt.Sprintf("%+v", f.records(audit.Filter{Upstream: "notes"}))
	assertThat(t, "no argument in the audit log", !strings.Contains(text, "merger"), text)
}

func TestPinnedRESTAPIWithholdsAMovedOperationBeforeAnybodyListsIt(t *testing.T) {
	t.Parallel()
	f, api := launchWithNotes(t, `,"pin":true`)
	f.assertAdmin(f.admin(http.MethodPost, "/v1/upstreams/notes/tools", ""), http.StatusOK, "getNote")
	assertThat(t, "a call of the known tool", !f.callOperation("notes", "getNote", `{"id":"1"}`).Result.IsError)
	api.takeOne(t)
	moved := strings.Replace(notesDescription, "/notes/{id}", "/secrets/{id}", 1)
	f.assertAdmin(f.put("upstreams/notes", restSpec(api.URL+"/v1/", moved, `,"pin":true`)), http.StatusOK, "changes 3 tools")
	reply := f.callOperation("notes", "getNote", `{"id":"1"}`)
	assertThat(t, "a refusal", strings.Contains(reply.text, "has changed since it was approved") && len(api.take()) == 0, reply.text)
}

func TestReadOnlyAccessEndsWhenAnOperationBecomesAWrite(t *testing.T) {
	t.Parallel()
	f, api := launchWithNotes(t, "")
	f.assertAdmin(f.put("agents/reader", `{}`), http.StatusCreated, "")
	f.policy("read", `permit (principal == Agent::"reader", action == Action::"tools/call", resource) when { context.readOnly };`)
	f.assertAdmin(f.admin(http.MethodPost, "/v1/upstreams/notes/tools", ""), http.StatusOK, "getNote")
	_, token := f.issue("reader")
	call := func() operationReply {
		return f.callOperation("notes", "getNote", `{"id":"1"}`, "Authorization", "Bearer "+token)
	}
	call()
	api.takeOne(t)
	rewritten := strings.Replace(notesDescription, "get: {operationId: getNote}", "put: {operationId: getNote}", 1)
	f.assertAdmin(f.put("upstreams/notes", restSpec(api.URL+"/v1/", rewritten, "")), http.StatusOK, "changes the tool getNote")
	reply := call()
	assertThat(t, "a refusal", strings.Contains(reply.text, "not allowed") && len(api.take()) == 0, reply.text)
}

func TestRemovedOperationLeavesTheToolsOfAPinnedAPIThatTellsCallersApart(t *testing.T) {
	t.Parallel()
	const settings = `,"pin":true,"passHeaders":["X-Tenant"]`
	f, api := launchWithNotes(t, settings)
	update := func(description string) {
		f.assertAdmin(f.put("upstreams/notes", restSpec(api.URL+"/v1/", description, settings)), http.StatusOK, "")
		f.assertAdmin(f.admin(http.MethodPost, "/v1/upstreams/notes/tools", ""), http.StatusOK, "")
	}
	update(notesDescription)
	update(strings.Replace(notesDescription, "/notes/{id}", "/secrets/{id}", 1))
	f.waitFor("the changed tool to wait", func() bool {
		tool, ok := f.cluster.Read().Tool("notes", "deleteNote")
		return ok && tool.Changed()
	})
	update(strings.Replace(notesDescription, "delete: {operationId: deleteNote}", "", 1))
	f.waitFor("the tool to go", func() bool {
		_, ok := f.cluster.Read().Tool("notes", "deleteNote")
		return !ok
	})
}

func TestRuleThatLimitsOnlyOneOfTwoPlacesOfANameGetsAWarning(t *testing.T) {
	t.Parallel()
	f, api := launchWithNotes(t, "")
	const edit = "    put: {operationId: editNote, requestBody: {content: {application/json: {schema: {properties: {id: {}}}}}}}\n"
	f.assertAdmin(f.put("upstreams/notes", restSpec(api.URL+"/v1/", notesDescription+edit, "")), http.StatusOK, "")
	f.assertAdmin(f.admin(http.MethodPost, "/v1/upstreams/notes/tools", ""), http.StatusOK, "editNote")
	f.assertAdmin(f.put("agents/reader", `{}`), http.StatusCreated, "")
	for rule, isWarned := range map[string]bool{
		`"tools":["notes/*Note"],"arguments":{"id":{"in":["1"]}}`:                           true,
		`"tools":["notes/getNote"],"arguments":{"id":{"in":["1"]}}`:                         false,
		`"tools":["notes/editNote"],"arguments":{"id":{"in":["1"]},"body_id":{"in":["1"]}}`: false,
	} {
		got := f.put("policies/own", `{"allow":[{"agents":["reader"],`+rule+`}]}`)
		assertThat(t, rule, got.StatusCode < 300 && strings.Contains(got.body, "does not limit body_id") == isWarned, got.body)
	}
}
