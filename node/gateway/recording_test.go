package gateway

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/api/auditrecord"
	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// record makes the upstream "u" record for a minute.
func (r *rig) record(mode raftfsm.RecordMode) {
	recording := raftfsm.Recording{Mode: mode, EndTime: time.Now().Add(time.Minute).UnixMilli()}
	r.apply(&raftfsm.PutUpstream{Upstream: raftfsm.Upstream{Name: "u", Recording: recording}, OnlyRecording: true})
}

func (r *rig) redactEmail() {
	for name, arguments := range map[string]bool{"sent": true, "got": false} {
		r.apply(&raftfsm.PutRedaction{Redaction: raftfsm.Redaction{
			Name: name, Arguments: arguments, Classes: []string{"email"}, Action: raftfsm.RedactionMask,
		}})
	}
}

// wantContent checks that the records of the last request with a method have each text, or lack it if it begins with "!". They must never
// have the upstream's key or the marked address.
func (r *rig) wantContent(method string, texts ...string) {
	r.t.Helper()
	calls := auditrecord.MergeCalls(append(r.recorded(auditrecord.KindUse, method), r.recorded(auditrecord.KindOutcome, method)...))
	if len(calls) == 0 {
		r.t.Fatalf("there is no record of %s, want one", method)
	}
	got, err := json.Marshal(calls[len(calls)-1])
	for _, want := range append(texts, "!"+upstreamKey[:6], "!"+marked[:6]) {
		if text, isAbsent := strings.CutPrefix(want, "!"); err != nil || strings.Contains(string(got), text) == isAbsent {
			r.t.Errorf("the record is %.1200s (err %v), want %q", got, err, want)
		}
	}
}

// answerWith makes the server answer a method with the given members of a response.
func (s *server) answerWith(method, members string, asStream bool) {
	s.intercept = func(w http.ResponseWriter, _ *http.Request, m serverMessage) bool {
		if m.Method != method {
			return false
		}
		media, format := "application/json", "%s"
		if asStream {
			media, format = "text/event-stream", "data: %s\n\n"
		}
		w.Header().Set("Content-Type", media)
		fmt.Fprintf(w, format, fmt.Sprintf(`{"jsonrpc":"2.0","id":%s,%s}`, m.ID, members))
		return true
	}
}

func resultMember(text string, isError bool) string {
	return fmt.Sprintf(`"result":{"resultType":"complete","content":[{"type":"text","text":%q}],"isError":%t}`, text, isError)
}

func TestCallsAreRecordedAsTheServerAndTheCallerGotThem(t *testing.T) {
	t.Parallel()
	const secrets, sent = marked + " " + upstreamKey, `"arguments":{"to":"[email]"}`
	success, failure := resultMember("fine "+secrets, false), resultMember("no "+secrets, true)
	nothing := []string{`!"arguments"`, `!"result"`, `!"refusal"`}
	eachRoute(t, func(t *testing.T, s *server, c caller, params func(tool, arguments string) string) {
		c.redactEmail()
		for _, test := range []struct {
			mode   raftfsm.RecordMode
			answer string
			want   []string
		}{
			{"", failure, nothing},
			{raftfsm.RecordFailures, success, nothing},
			{raftfsm.RecordFailures, failure, []string{sent, `"refusal":"no [email]`, `"isError":true`}},
			{raftfsm.RecordFailures, `"error":{"code":7,"message":"no ` + secrets + `"}`, []string{sent, `"refusal":"no [email]`, `"code":7`}},
			{raftfsm.RecordFailures, resultMember(strings.Repeat(secrets+" ", 1000), true), []string{sent, `"result":"{`, `…"}`}},
			{raftfsm.RecordCalls, success, []string{sent, `"text":"fine [email]`, `!"refusal"`}},
		} {
			c.record(test.mode)
			for _, asStream := range []bool{false, true} {
				s.answerWith("tools/call", test.answer, asStream)
				c.ask("tools/call", params("t", `{"to":"`+marked+`"}`)).wants("[email]")
				c.wantContent("tools/call", test.want...)
			}
		}
		c.lacksRoomForContent.Store(true)
		c.ask("tools/call", params("t", `{}`)).wants("fine")
		c.wantContent("tools/call", append(nothing, `"contentOmitted":true`)...)

		time.Sleep(time.Minute) // the recording expires
		c.ask("tools/call", params("t", `{}`)).wants("fine")
		c.wantContent("tools/call", append(nothing, "!contentOmitted")...)
	})
}

func TestRecordedResultIsStillStreamed(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		s, c := r.upstream("u", &server{modern: true}), r.agent("A", "u")
		c.call("t").read()
		r.record(raftfsm.RecordFailures)
		s.intercept = func(w http.ResponseWriter, _ *http.Request, m serverMessage) bool {
			w.Header().Set("Content-Type", "application/json")
			fmt.Fprintf(w, `{"jsonrpc":"2.0","id":%s,"result":{"content":[{"text":"first %s`, m.ID, strings.Repeat(upstreamKey+" ", 12_000))
			time.Sleep(1500 * time.Millisecond)
			fmt.Fprint(w, `last"}],"isError":true}}`)
			return true
		}
		call := c.call("t")
		call.wants("first", "!last")
		call.wants("last")
		r.wantContent("tools/call", `"result":"{\"content\":[{\"text\":\"first`, "!last")
	})
}

func TestTextOfAnHTTPErrorIsRecordedUnlessACheckInspectsResults(t *testing.T) {
	eachWay(t, func(t *testing.T, s *server, c caller) {
		c.redactEmail()
		c.record(raftfsm.RecordFailures)
		s.intercept = func(w http.ResponseWriter, _ *http.Request, m serverMessage) bool {
			if m.Method == "tools/call" {
				http.Error(w, "stack trace "+marked+" "+upstreamKey, http.StatusInternalServerError)
			}
			return m.Method == "tools/call"
		}
		c.call("t", `"arguments":{"id":7}`).read()
		c.wantContent("tools/call", "stack trace [email]", `"arguments":{"id":7}`)
		c.check(raftfsm.Check{Name: "scan", Results: true})
		c.call("t", `"arguments":{"id":8}`).read()
		c.wantContent("tools/call", "!stack trace", `"arguments":{"id":8}`)
	})
}

func TestTextOfAnHTTPErrorIsRedactedBeforeItsLinesAreJoined(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		s, c := r.upstream("u", &server{modern: true}), r.agent("A", "u")
		r.record(raftfsm.RecordFailures)
		r.apply(&raftfsm.PutRedaction{Redaction: raftfsm.Redaction{
			Name: "pay", Patterns: []raftfsm.RedactionPattern{{Name: "salary", Expression: `(?m)^Salary:.*$`}}, Action: raftfsm.RedactionMask,
		}})
		for media, body := range map[string]string{"text/plain": "bad row\nSalary: high\nend", "text/html": "bad row<p>Salary: high</p>end"} {
			refuseCalls(s, http.StatusInternalServerError, media, body)
			c.call("t").read()
			r.wantContent("tools/call", "bad row [salary] end")
		}
	})
}

func TestContentThatACheckDeniesIsNotRecorded(t *testing.T) {
	eachWay(t, func(t *testing.T, s *server, c caller) {
		c.record(raftfsm.RecordCalls)
		s.answerWith("tools/call", resultMember(marked, true), false)
		c.check(raftfsm.Check{Name: "got", Results: true})
		c.call("t").wants("denies the result")
		c.wantContent("tools/call", `!"result"`)
		c.check(raftfsm.Check{Name: "sent"})
		c.call("t", `"arguments":{"to":"`+marked+`"}`).wants("denies the call")
		c.wantContent("tools/call", `!"arguments"`)
	})
}

func TestResultsOfTasksAreRecorded(t *testing.T) {
	const status = `"taskId":"7","status":"completed","createdAt":"2026-01-01T00:00:00Z","lastUpdatedAt":"2026-01-01T00:00:00Z"`
	// Each way begins a task, and returns the function that delivers its result.
	beginModern := func(s *server, c *caller) (handle string) {
		c.capabilities = `{"extensions":{"` + mcp.ExtensionTasks + `":{}}}`
		s.answerWith("tools/call", `"result":{"resultType":"task",`+status+`}`, false)
		return c.call("t").member("taskId")
	}
	for method, begin := range map[string]func(*server, caller) func(result string) *received{
		"tasks/result": func(s *server, c caller) func(string) *received {
			c = c.initialize()
			s.answerWith("tools/call", `"result":{"task":{`+status+`}}`, false)
			handle := c.call("t", `"task":{}`).member("taskId")
			return func(result string) *received {
				s.answerWith("tasks/result", result, false)
				return c.ask("tasks/result", `"taskId":"`+handle+`"`)
			}
		},
		"tasks/get": func(s *server, c caller) func(string) *received {
			handle := beginModern(s, &c)
			c.prepare = func(request *http.Request) { request.Header.Set(mcp.HeaderName, handle) }
			return func(result string) *received {
				s.answerWith("tasks/get", `"result":{"resultType":"complete",`+status+`,`+result+`}`, false)
				return c.ask("tasks/get", `"taskId":"`+handle+`"`)
			}
		},
		"notifications/tasks": func(s *server, c caller) func(string) *received {
			handle := beginModern(s, &c)
			stream := c.ask("subscriptions/listen", `"notifications":{"taskIds":["`+handle+`"]}`)
			stream.wants("acknowledged")
			return func(result string) *received {
				s.send("taskIds", `"method":"notifications/tasks","params":{`+status+`,`+result+`}`)
				return stream
			}
		},
	} {
		for _, upstream := range []string{"u", ""} {
			t.Run(method+" at mcp "+upstream, func(t *testing.T) {
				withRig(t, func(t *testing.T, r *rig) {
					deliver := begin(r.upstream("u", &server{modern: method != "tasks/result"}), r.agent("A", upstream))
					r.redactEmail()
					r.record(raftfsm.RecordCalls)
					deliver(resultMember("fine "+marked+" "+upstreamKey, false)).wants("fine")
					r.wantContent(method, `"text":"fine [email]`, `"item":"t"`)
					r.record(raftfsm.RecordFailures)
					deliver(resultMember("no "+marked+strings.Repeat(" long", 4000), true)).wants("long")
					r.wantContent(method, "no [email]", `"refusal"`)
					deliver(resultMember("fine", false)).wants("fine")
					r.wantContent(method, "!fine")
				})
			})
		}
	}
}

func TestResultOnAResumedStreamIsRecorded(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		s, c := r.upstream("u", &server{}), r.agent("A", "u").initialize()
		r.redactEmail()
		r.record(raftfsm.RecordFailures)
		var id json.RawMessage
		s.intercept = func(w http.ResponseWriter, _ *http.Request, m serverMessage) bool {
			w.Header().Set("Content-Type", "text/event-stream")
			if m.Method == "tools/call" {
				id = m.ID
				fmt.Fprint(w, "id: 1\ndata:\n\n")
			} else {
				fmt.Fprintf(w, "data: {\"jsonrpc\":\"2.0\",\"id\":%s,%s}\n\n", id, resultMember("no "+marked, true))
			}
			return true
		}
		_, event, _ := strings.Cut(c.call("t").read(), "id: ")
		c.send(http.MethodGet, "", http.Header{mcp.HeaderLastEvent: strings.Fields(event)[:1]}).wants("no [email]")
		r.wantContent(http.MethodGet, `"refusal":"no [email]"`, `"item":"t"`)
	})
}

func TestStartingToRecordKeepsSessionsAndCachedLists(t *testing.T) {
	eachWay(t, func(t *testing.T, s *server, c caller) {
		s.pages = map[string]string{"": `"ttlMs":60000,"cacheScope":"public","tools":[{"name":"t","inputSchema":{"type":"object"}}]`}
		requests := func() int { return s.count("initialize") + s.count("server/discover") + s.count("tools/list") }
		costOfUse := func() int {
			before := requests()
			c.call("t").wants(`"result"`)
			c.ask("tools/list", "").wants("inputSchema")
			return requests() - before
		}
		costOfUse()
		want := costOfUse()
		c.record(raftfsm.RecordCalls)
		if got := costOfUse(); got != want {
			t.Errorf("the server got %d handshakes and lists, want %d as before the recording", got, want)
		}
	})
}

func TestRecordingKeepsNoSecretThatCanBeRecognized(t *testing.T) {
	t.Parallel()
	const password, arguments = "Zk7-correct-horse", `{"role":"reader","password":"Zk7-correct-horse"}`
	const recorded = `"arguments":{"role":"reader","password":"[secret]"}`
	key := "ghp_" + strings.Repeat("k9Z", 12)
	hash := sha256.Sum256([]byte(arguments))
	eachRoute(t, func(t *testing.T, s *server, c caller, params func(tool, arguments string) string) {
		for _, mode := range []raftfsm.RecordMode{raftfsm.RecordCalls, raftfsm.RecordFailures} {
			c.record(mode)
			s.answerWith("tools/call", resultMember(password+" is too weak, unlike "+key, true), false)
			c.ask("tools/call", params("t", arguments)).wants(password + " is too weak, unlike " + key)
			c.wantContent("tools/call", recorded, `"masked":true`, `"refusal":"[secret] is too weak, unlike [secret]"`,
				"!"+password, "!"+key, "!"+hex.EncodeToString(hash[:]))

			c.ask("tools/call", params("t", `{"text":"`+strings.Repeat("a ", auditrecord.MaxContent)+`",`+arguments[1:])).wants(password)
			c.wantContent("tools/call", "is too weak", "!"+password)

			// The limit of a record cuts the key at each of these offsets in turn.
			for padding := auditrecord.MaxContent - 130; padding < auditrecord.MaxContent; padding += 10 {
				s.answerWith("tools/call", resultMember(strings.Repeat(" ", padding)+key+strings.Repeat(" .", 2000), true), false)
				c.ask("tools/call", params("t", `{}`)).wants(key)
				c.wantContent("tools/call", "!"+key[:6])
			}
			s.answerWith("tools/call", resultMember("no", true), false)
			c.ask("tools/call", params("t", `{"role":"reader"}`)).wants("no")
			c.wantContent("tools/call", `"arguments":{"role":"reader"}`, "!masked")
		}
	})
}

func TestAuditedArgumentsAndResultsLoseSecretsAndPassedHeaders(t *testing.T) {
	t.Parallel()
	const personal = "0f7c19ab02de44aa"
	withRig(t, func(_ *testing.T, r *rig) {
		s := r.upstream("u", &server{modern: true})
		r.edit(func(u *raftfsm.Upstream) { u.PassHeaders = []string{"X-Token"} })
		r.gateway.auditor.RecordArguments = true
		c := r.agent("A", "u")
		c.prepare = func(request *http.Request) { request.Header.Set("X-Token", "Token "+personal) }
		const params = `"name":"t","arguments":{"password":"hunter2","note":"I use ` + personal + `"}`
		s.answerWith("tools/call", resultMember(personal+" lacks a scope", true), false)
		c.ask("tools/call", params).wants(personal)
		r.wantContent("tools/call", `"password":"[secret]"`, `"masked":true`, "!"+personal, `!"result"`)
		r.record(raftfsm.RecordFailures)
		c.ask("tools/call", params).wants(personal)
		r.wantContent("tools/call", "lacks a scope", "!hunter2", "!"+personal)
	})
}
