package gateway

import (
	"encoding/base64"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sallyport-gateway/sallyport/api/auditrecord"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func forbidCalls(s *server, contentType, body string) {
	refuseCalls(s, http.StatusForbidden, contentType, body)
}

func refuseCalls(s *server, status int, contentType, body string) {
	s.intercept = onCall(func(w http.ResponseWriter, _ *http.Request, m serverMessage) {
		w.Header().Set("Content-Type", contentType)
		w.WriteHeader(status)
		fmt.Fprint(w, strings.ReplaceAll(body, "$ID", string(m.ID)))
	})
}

func TestToolErrorWithStatus403ReachesTheClientWithoutSensitiveData(t *testing.T) {
	eachWay(t, func(_ *testing.T, s *server, c caller) {
		c.apply(&raftfsm.PutRedaction{Redaction: raftfsm.Redaction{Name: "mail", Classes: []string{"email"}, Action: raftfsm.RedactionMask}})
		const text = "this API is not enabled for ada@corp.example with " + upstreamKey
		forbidCalls(s, "application/json", `{"jsonrpc":"2.0","id":$ID,"result":{"isError":true,"content":[{"type":"text","text":"`+text+`"}]}}`)
		c.call("t").wantsStatus(http.StatusOK).wants("this API is not enabled", `"isError":true`, "!"+upstreamKey, "!ada@corp.example")
	})
}

func TestNonMCPBodyOfAnUpstream403IsAuditedButHiddenFromTheClient(t *testing.T) {
	const reason = "not on the allow list: " + upstreamKey
	for name, test := range map[string]struct{ contentType, body string }{
		"JSON":               {"application/json", `{"error":{"code":403,"message":"` + reason + `"}}`},
		"text":               {"text/plain", reason + strings.Repeat(" and more", 1000)},
		"page":               {"text/html", "<style>" + strings.Repeat("p {} ", 200) + "</style><h1>" + reason + "</h1>"},
		"successful result":  {"application/json", `{"jsonrpc":"2.0","id":$ID,"result":{"note":"` + reason + `"}}`},
		"another call's end": {"application/json", `{"jsonrpc":"2.0","id":"other","result":{"isError":true,"note":"` + reason + `"}}`},
	} {
		t.Run(name, func(t *testing.T) {
			eachWay(t, func(t *testing.T, s *server, c caller) {
				forbidCalls(s, test.contentType, test.body)
				c.call("t").wants("status 403", "audit log", "!allow list", "!credential", "!may have run")
				recorded := fmt.Sprintf("%+v", c.recorded(auditrecord.KindOutcome, "tools/call"))
				if !strings.Contains(recorded, "not on the allow list") || strings.Contains(recorded, upstreamKey) {
					t.Errorf("the audit log has %s, want the reason without the key", recorded)
				}
				for _, got := range c.recorded(auditrecord.KindOutcome, "tools/call") {
					if got.Error != "u refuses the request with status 403" || got.Status != string(pipeline.UpstreamError) {
						t.Errorf("the record has the status %q and the error %q, want the gateway's own words for a 403", got.Status, got.Error)
					}
				}
			})
		})
	}
}

// wantsRefusal checks that the upstream's reason for refusing a method, as stored in the latest outcome audit record, contains each of the
// texts. A text with the prefix "!" must be absent from the whole record.
func (r *rig) wantsRefusal(method string, texts ...string) {
	r.t.Helper()
	synctest.Wait()
	outcomes := r.recorded(auditrecord.KindOutcome, method)
	if len(outcomes) == 0 {
		r.t.Fatalf("the audit log has no outcome of %s", method)
	}
	got := outcomes[len(outcomes)-1]
	for _, text := range texts {
		if absent, ok := strings.CutPrefix(text, "!"); ok {
			if strings.Contains(fmt.Sprintf("%+v", got), absent) {
				r.t.Errorf("the record is %+v, want it without %q", got, absent)
			}
		} else if !strings.Contains(got.Refusal, text) || strings.Contains(got.Error, "secret reason") {
			r.t.Errorf("the record has the refusal %q and the error %q, want %q in the refusal alone", got.Refusal, got.Error, text)
		}
	}
}

func TestUpstreamErrorTextIsAuditedByDefaultUnlessItMayContainToolArguments(t *testing.T) {
	for status, mayEcho := range map[int]bool{
		400: true, 401: false, 402: false, 404: false, 413: false, 421: false, 422: true, 429: false, 500: true, 503: true,
	} {
		t.Run(fmt.Sprint(status), func(t *testing.T) {
			eachWay(t, func(t *testing.T, s *server, c caller) {
				refuseCalls(s, status, "text/plain", "secret reason")
				c.call("t").wants("!secret reason")
				if mayEcho {
					c.wantsRefusal("tools/call", fmt.Sprint("status ", status), "--audit-arguments", "!secret reason")
					want := fmt.Sprint("u answered with status ", status)
					if got := c.recorded(auditrecord.KindOutcome, "tools/call")[0].Explanation(); got != want {
						t.Errorf("the record says %q, want %q", got, want)
					}
					c.gateway.auditor.RecordArguments = true
					c.call("t").wants("!secret reason")
				}
				c.wantsRefusal("tools/call", fmt.Sprintf("status %d: secret reason", status))
			})
		})
	}
}

func TestUpstreamErrorTextIsMaskedAndRedactedBeforeItIsTruncated(t *testing.T) {
	const tenant = "t-4f7c19ab02de"
	padding := strings.Repeat("x", 290) + " "
	for name, test := range map[string]struct{ body, hidden string }{
		"key at the cut":             {padding + upstreamKey, upstreamKey[:6]},
		"beginning of the key":       {upstreamKey[:10] + "...", upstreamKey[:6]},
		"key in Base64":              {base64.StdEncoding.EncodeToString([]byte(upstreamKey)), "a2V5MGY5"},
		"forwarded header":           {"no tenant " + tenant, tenant[:6]},
		"forwarded header in Base64": {base64.StdEncoding.EncodeToString([]byte(tenant)), "dC00Zjdj"},
		"address at the cut":         {padding + "lovelace@corp.example", "lovelace"},
		"escape sequence":            {"\x1b[2J", "\x1b"},
	} {
		t.Run(name, func(t *testing.T) {
			withRig(t, func(_ *testing.T, r *rig) {
				refuseCalls(r.upstream("u", &server{modern: true}), http.StatusMisdirectedRequest, "text/plain", test.body)
				r.edit(func(u *raftfsm.Upstream) { u.PassHeaders = []string{"X-Customer"} })
				r.apply(&raftfsm.PutRedaction{Redaction: raftfsm.Redaction{Name: "mail", Classes: []string{"email"}, Action: raftfsm.RedactionMask}})
				c := r.agent("A", "u")
				c.prepare = func(request *http.Request) { request.Header.Set("X-Customer", tenant) }
				c.call("t").wants("status 421")
				r.wantsRefusal("tools/call", "status 421: ", "!"+test.hidden)
			})
		})
	}
}

func TestEncodedUpstreamErrorBodiesAreDecodedOrOmittedInTheAuditLog(t *testing.T) {
	for name, test := range map[string]struct{ contentType, body, want, hidden string }{
		"address in a page": {"text/html", "<p>no seat for lovelace&#64;corp.example</p>", "no seat for", "lovelace"},
		"key in a page":     {"text/html", "<p>bad key &#107;" + upstreamKey[1:5] + "&#97;" + upstreamKey[6:] + "</p>", "bad key", "ey0f9"},
		"undeclared gzip":   {"text/plain", "\x1f\x8b\x08\x00noise", "binary data", "noise"},
	} {
		t.Run(name, func(t *testing.T) {
			withRig(t, func(_ *testing.T, r *rig) {
				refuseCalls(r.upstream("u", &server{modern: true}), http.StatusMisdirectedRequest, test.contentType, test.body)
				r.apply(&raftfsm.PutRedaction{Redaction: raftfsm.Redaction{Name: "mail", Classes: []string{"email"}, Action: raftfsm.RedactionMask}})
				r.agent("A", "u").call("t").wants("status 421")
				r.wantsRefusal("tools/call", test.want, "!"+test.hidden)
			})
		})
	}
}

func TestRefusalOfAHandshakeIsRecordedAndShownToAnAdministrator(t *testing.T) {
	for name, refuse := range map[string]func(http.ResponseWriter, serverMessage){
		"status 400": func(w http.ResponseWriter, _ serverMessage) { http.Error(w, "secret reason", http.StatusBadRequest) },
		"status 500": func(w http.ResponseWriter, _ serverMessage) {
			http.Error(w, "secret reason", http.StatusInternalServerError)
		},
		"challenge": func(w http.ResponseWriter, _ serverMessage) {
			w.Header().Set("WWW-Authenticate", `Bearer error="invalid_token", error_description="secret reason `+upstreamKey+`"`)
			w.WriteHeader(http.StatusUnauthorized)
		},
		"JSON-RPC error": func(w http.ResponseWriter, m serverMessage) {
			w.Header().Set("Content-Type", "application/json")
			fmt.Fprintf(w, `{"jsonrpc":"2.0","id":%s,"error":{"code":-32000,"message":"secret reason"}}`, m.ID)
		},
		"body that never ends": func(w http.ResponseWriter, _ serverMessage) {
			w.WriteHeader(http.StatusMisdirectedRequest)
			for _, err := fmt.Fprint(w, "secret reason"); err == nil; _, err = fmt.Fprint(w, ".") {
				time.Sleep(100 * time.Millisecond)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			withRig(t, func(t *testing.T, r *rig) {
				r.upstream("u", &server{}).intercept = func(w http.ResponseWriter, _ *http.Request, m serverMessage) bool {
					if m.Method == "initialize" || m.Method == "server/discover" {
						refuse(w, m)
					} else {
						http.Error(w, "another reason", http.StatusNotFound)
					}
					return true
				}
				c := r.agent("A", "")
				call := c.call("t")
				// Advance the fake clock past the time for which the gateway waits for the bodies of the upstream's error responses.
				time.Sleep(5 * time.Second)
				call.wants(`"u `, "!secret reason")
				r.wantsRefusal("tools/call", "secret reason", "!"+upstreamKey)
				c.ask("tools/list", "").wants("!secret reason")
				_, err := r.gateway.ListTools(t.Context(), "u", "admin")
				failure, ok := errors.AsType[*pipeline.Error](err)
				if !ok || !strings.Contains(failure.Refusal, "secret reason") || strings.Contains(err.Error(), "secret reason") {
					t.Errorf("ListTools = %#v, want the upstream's reason beside the message", err)
				}
			})
		})
	}
}

func TestAuditRecordOfASuccessfulCallOmitsAnEarlierUpstreamRefusal(t *testing.T) {
	eachWay(t, func(t *testing.T, _ *server, c caller) {
		c.call("t").wantsStatus(http.StatusOK)
		synctest.Wait()
		if got := c.recorded(auditrecord.KindOutcome, "tools/call"); len(got) != 1 || got[0].Refusal != "" {
			t.Errorf("the outcomes are %+v, want one without a refusal", got)
		}
	})
}

func TestRefusalInAnUnknownEncodingIsRecordedWithoutItsText(t *testing.T) {
	eachWay(t, func(_ *testing.T, s *server, c caller) {
		s.intercept = onCall(func(w http.ResponseWriter, _ *http.Request, _ serverMessage) {
			w.Header().Set("Content-Encoding", "br")
			http.Error(w, "secret reason", http.StatusMisdirectedRequest)
		})
		c.call("t").wants("!secret reason")
		c.wantsRefusal("tools/call", "status 421, whose text has an unknown encoding", "!secret reason")
	})
}

// refusingHandshakes returns a server without sessions. While isRefusing is true, it rejects each initialize request after one second. The
// errors are numbered, so that a test can tell them apart.
func refusingHandshakes(isRefusing *atomic.Bool) *server {
	var refused atomic.Int32
	return &server{stateless: true, intercept: func(w http.ResponseWriter, _ *http.Request, m serverMessage) bool {
		if m.Method != "initialize" || !isRefusing.Load() {
			return false
		}
		time.Sleep(time.Second)
		http.Error(w, fmt.Sprintf("reason %d of ada@corp.example", refused.Add(1)), http.StatusMisdirectedRequest)
		return true
	}}
}

func TestConcurrentCallsShareAHandshakeErrorOnlyIfTheyUseTheSameCredential(t *testing.T) {
	for name, test := range map[string]struct {
		meanwhile func(*rig)
		want      string
	}{
		"same credential": {func(*rig) {}, "status 421: reason 1 of ada@corp.example"},
		"refreshed token": {func(r *rig) { r.generation.Add(1) }, "status 421: reason 1 of ada@corp.example"},
		"edited upstream": {
			func(r *rig) { r.edit(func(u *raftfsm.Upstream) { u.Description = "with another key" }) }, "status 421: reason 2 of ada@corp.example",
		},
	} {
		t.Run(name, func(t *testing.T) {
			withRig(t, func(t *testing.T, r *rig) {
				var isRefusing atomic.Bool
				r.upstream("u", refusingHandshakes(&isRefusing))
				r.apply(&raftfsm.PutRedaction{Redaction: raftfsm.Redaction{
					Name: "mail", Agents: []string{"A"}, Classes: []string{"email"}, Action: raftfsm.RedactionMask,
				}})
				opener, waiter := r.lastingAgent("A"), r.lastingAgent("B")
				// From this first call, the gateway learns that the upstream is stateless, so later callers share one handshake.
				opener.call("t").wantsStatus(http.StatusOK)
				time.Sleep(20 * time.Minute)
				isRefusing.Store(true)
				opener.call("t")
				synctest.Wait()
				test.meanwhile(r)
				call := waiter.call("t")
				time.Sleep(10 * time.Second)
				call.wants("status 421", "!reason")
				got := map[string]string{}
				for _, record := range r.recorded(auditrecord.KindOutcome, "tools/call") {
					got[record.Agent] = record.Refusal
				}
				if !strings.Contains(got["A"], "reason 1") || strings.Contains(got["A"], "ada@") || got["B"] != test.want {
					t.Errorf("the refusals are %q, want reason 1 redacted for A, and %q for B", got, test.want)
				}
			})
		})
	}
}

func TestFailedListRequestIsAuditedWithItsOwnErrorNotThatOfAConcurrentHandshake(t *testing.T) {
	withRig(t, func(_ *testing.T, r *rig) {
		var isRefusing atomic.Bool
		listRefused := make(chan struct{})
		r.upstream("u", &server{intercept: func(w http.ResponseWriter, _ *http.Request, m serverMessage) bool {
			switch {
			case isRefusing.Load() && m.Method == "initialize":
				<-listRefused
				time.Sleep(100 * time.Millisecond)
				http.Error(w, "too many sessions", http.StatusTooManyRequests)
			case m.Method == "resources/list":
				http.Error(w, "no resources today", http.StatusMisdirectedRequest)
				close(listRefused)
				// Delay the end of this response, so that the concurrent initialize request fails before resources/list is audited.
				time.Sleep(500 * time.Millisecond)
			default:
				return false
			}
			return true
		}})
		r.agent("A", "")
		r.listInRecentSession("tools/list", "").wants("inputSchema")
		time.Sleep(time.Minute)
		isRefusing.Store(true)
		r.listInRecentSession("resources/list", "")
		time.Sleep(time.Minute)
		r.wantsRefusal("resources/list", "status 421: no resources today", "!too many sessions")
	})
}
