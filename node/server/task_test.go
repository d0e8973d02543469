package server

import (
	"encoding/json"
	"net/http"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

type shownTask struct {
	TaskID, Status string
	Result         struct{ Content []struct{ Text string } }
}

func (a rpcResponse) task(t *testing.T, raw json.RawMessage) (shown shownTask) {
	t.Helper()
	if err := json.Unmarshal(raw, &shown); err != nil {
		t.Fatalf("decode the task %s of %+v: %v", raw, a, err)
	}
	return shown
}

func TestAccessControlsApplyToMCPTasks(t *testing.T) {
	t.Parallel()
	f := launch(t)
	u := newTaskUpstream(t)
	f.upstream("u", u.URL)
	f.apply(&raftfsm.PutRedaction{Redaction: raftfsm.Redaction{
		Name: "mail", Tools: []string{"work"}, Classes: []string{"email"}, Action: raftfsm.RedactionMask,
	}})
	f.apply(&raftfsm.PutAgent{Agent: raftfsm.Agent{Name: "B", Roles: []string{"r"}}})
	_, other := f.issue("B")
	rt := f.protocols()["HTTP/2.0"]
	for _, all := range []bool{false, true} {
		ask := func(method, params string, header ...string) rpcResponse {
			r := f.message("u", "1", method, params, header...)
			if all {
				r = toAggregateEndpoint(r)
			}
			_, body := f.do(rt, r)
			return decode(t, body)
		}
		tool := "work"
		if all {
			tool = "u__work"
		}
		found := ask("server/discover", "")
		assertThat(t, "the tasks extension in the capabilities",
			strings.Contains(string(found.Result), "io.modelcontextprotocol/tasks"), string(found.Result))
		begun := ask("tools/call", `"name":"`+tool+`","arguments":{}`)
		id := begun.task(t, begun.Result).TaskID
		assertThat(t, "a task result with a sealed id",
			id != "" && id != "t-1" && strings.Contains(string(begun.Result), `"resultType":"task"`), string(begun.Result))
		named := `"taskId":"` + id + `"`
		got := ask("tasks/get", named, "Mcp-Name", id)
		state := got.task(t, got.Result)
		assertThat(
			t, "the completed task with its sealed id and a redacted result",
			state.TaskID == id && state.Status == "completed" && len(state.Result.Content) == 1 && !strings.Contains(string(got.Result), "ada"),
			string(got.Result),
		)
		assertThat(t, "an empty result for tasks/cancel",
			string(ask("tasks/cancel", named, "Mcp-Name", id).Result) == `{"resultType":"complete"}`)

		for name, refused := range map[string]rpcResponse{
			"another agent":   ask("tasks/get", named, "Mcp-Name", id, "Authorization", "Bearer "+other),
			"the bare id":     ask("tasks/get", `"taskId":"t-1"`, "Mcp-Name", "t-1"),
			"a list of tasks": ask("tasks/list", ""),
		} {
			assertThat(t, "an error for "+name, refused.Error.Code != 0, refused.text())
		}
		r := f.message("u", `"mine"`, "subscriptions/listen", `"notifications":{"taskIds":["`+id+`"]}`)
		if all {
			r = toAggregateEndpoint(r)
		}
		s := f.stream(rt, r)
		assertThat(t, "an acknowledgement with the sealed task id", strings.Contains(s.next(), `"taskIds":["`+id+`"]`))
		told := decode(t, s.next())
		assertThat(t, "a redacted notification with the sealed task id",
			told.task(t, told.Params).TaskID == id && !strings.Contains(string(told.Params), "ada"), string(told.Params))
		_ = s.resp.Body.Close()

		f.policy("no", `forbid (principal, action, resource == Tool::"u/work");`)
		assertThat(t, "error 1001 for the task once its tool is forbidden", ask("tasks/get", named, "Mcp-Name", id).Error.Code == 1001)
		f.apply(&raftfsm.DeletePolicy{Name: "no"})
	}
	for _, s := range u.got("tasks/get") {
		assertThat(t, "the upstream's own task id in its request",
			strings.Contains(s.Body, `"taskId":"t-1"`) && s.Header.Get("Mcp-Name") == "t-1", s.Body)
	}
}

// A task is a long-running call whose result the client fetches later. This test uses the form of tasks in MCP 2025-11-25.
func TestTasksWorkForLegacyClients(t *testing.T) {
	t.Parallel()
	f := launch(t)
	f.upstream("u", newScriptedUpstream(t, onlyLegacyEra, func(w http.ResponseWriter, s *upstreamRequest) {
		switch s.Method {
		case "initialize":
			w.Header().Set("Mcp-Session-Id", "s")
			reply(w, s, `{"protocolVersion":"2025-11-25","capabilities":{"tools":{},"tasks":{"list":{},"cancel":{},`+
				`"requests":{"tools":{"call":{}}}}},"serverInfo":{"name":"u","version":"1"}}`)
		case "tools/call":
			reply(w, s, `{"task":{"taskId":"t-1","status":"working"}}`)
		case "tasks/get":
			reply(w, s, `{"taskId":"t-1","status":"completed"}`)
		case "tasks/result":
			reply(w, s, `{"content":[{"type":"text","text":"ada@example.com"}],"_meta":{"io.modelcontextprotocol/related-task":{"taskId":"t-1"}}}`)
		default:
			serveSuccess(w, s)
		}
	}).URL)
	f.apply(&raftfsm.PutRedaction{Redaction: raftfsm.Redaction{
		Name: "mail", Tools: []string{"work"}, Classes: []string{"email"}, Action: raftfsm.RedactionMask,
	}})
	rt := f.protocols()["HTTP/3.0"]
	resp, body := f.do(
		rt, f.legacy("u", "", "0", "initialize", `{"protocolVersion":"2025-11-25","capabilities":{},"clientInfo":{"name":"t","version":"1"}}`),
	)
	assertThat(t, "the tasks capability without list", strings.Contains(body, `"tasks":{"cancel":{}`), body)
	session := resp.Header.Get("Mcp-Session-Id")
	ask := func(method, params string) string {
		_, body := f.do(rt, f.legacy("u", session, "1", method, params))
		return body
	}
	body = ask("tools/call", `{"name":"work","arguments":{},"task":{"ttl":60000}}`)
	var begun struct{ Task struct{ TaskID string } }
	if err := json.Unmarshal(decode(t, body).Result, &begun); err != nil || begun.Task.TaskID == "t-1" || begun.Task.TaskID == "" {
		t.Fatalf("got %s (error %v), want a task with a sealed id", body, err)
	}
	id := `{"taskId":"` + begun.Task.TaskID + `"}`
	assertThat(t, "the task's state with its sealed id", strings.Contains(ask("tasks/get", id), id[1:len(id)-1]))
	body = ask("tasks/result", id)
	assertThat(t, "a redacted result with the sealed task id",
		strings.Contains(body, id) && !strings.Contains(body, "ada") && !strings.Contains(body, "t-1"), body)
	assertThat(t, "error -32601 for tasks/list", decode(t, ask("tasks/list", `{}`)).Error.Code == -32601)
}
