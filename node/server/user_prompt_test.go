package server

import (
	"encoding/json"
	"io"
	"net/http"
	"strings"
	"testing"
)

func TestConnectPromptMatchesTheClientsCapabilities_Long(t *testing.T) {
	t.Parallel()
	f := launch(t)
	p := newPeople(t, bothEras, f)
	alice := p.token("corp#alice")
	link := publicAddress + "/connect/crm?token=" + alice.ID
	bearer := []string{"Authorization", "Bearer " + alice.Token}
	modern := func(method, params, capabilities string) string {
		t.Helper()
		r := f.message("crm", `"7"`, method, params, bearer...)
		sent, err := io.ReadAll(r.Body)
		if err != nil {
			t.Fatal(err)
		}
		body := strings.Replace(
			string(sent), `"io.modelcontextprotocol/clientCapabilities":{}`, `"io.modelcontextprotocol/clientCapabilities":`+capabilities, 1,
		)
		resp, text := f.do(p.rt, f.post("crm", body, flat(r.Header)...))
		assertThat(t, "status 200 for "+method, resp.StatusCode == http.StatusOK, resp.StatusCode, text)
		return text
	}
	const asks, cannot, formsOnly = `{"elicitation":{"url":{}}}`, `{}`, `{"elicitation":{"form":{}}}`

	t.Run("modern, asked in its result", func(t *testing.T) {
		for method, params := range map[string]string{
			"tools/call": `"name":"t","arguments":{}`, "prompts/get": `"name":"t"`, "resources/read": `"uri":"u://x"`,
		} {
			var a struct {
				ID     string
				Result struct {
					ResultType    string
					RequestState  *string
					InputRequests map[string]struct {
						Method string
						Params urlElicitation
					}
				}
			}
			body := modern(method, params, asks)
			err := json.Unmarshal([]byte(body), &a)
			asked := a.Result.InputRequests["sallyport-connect"]
			assertThat(t, "input_required with a URL elicitation of the link for "+method,
				err == nil && a.ID == "7" && a.Result.ResultType == "input_required" && len(a.Result.InputRequests) == 1 &&
					asked.Method == "elicitation/create" &&
					asked.Params.Mode == "url" && withoutInvitation(asked.Params.URL) == link && asked.Params.Message != "", body)
		}
	})
	t.Run("modern, told by a failed tool call", func(t *testing.T) {
		for _, capabilities := range []string{cannot, formsOnly, `{"elicitation":true}`, `{"elicitation":{"url":true}}`} {
			body := modern("tools/call", `"name":"t","arguments":{}`, capabilities)
			assertThat(t, "a complete result with the link for the capabilities "+capabilities,
				withoutInvitation(p.link(body)) == link && strings.Contains(body, `"resultType":"complete"`), body)
		}
	})
	t.Run("modern, told by an error", func(t *testing.T) {
		assertErrorWithLink(t, modern("prompts/get", `"name":"t"`, cannot), link)
	})
	// Until the user has connected an account, the gateway answers server/discover and list requests itself, and says there how to connect.
	t.Run("modern, told on the way", func(t *testing.T) {
		described, listed := modern("server/discover", "", asks), modern("tools/list", "", asks)
		assertThat(t, "the connect link in the instructions", strings.Contains(described, link), described)
		assertThat(t, "the same connect tool in every list, with properties and without a link",
			listed == modern("tools/list", "", asks) && strings.Contains(listed, `"name":"connect_crm"`) &&
				strings.Contains(listed, `"properties":{}`) && !strings.Contains(listed, publicAddress), listed)
		assertThat(t, "an empty list of prompts", strings.Contains(modern("prompts/list", "", asks), `"prompts":[]`))
		body := modern("tools/call", `"name":"connect_crm","arguments":{}`, cannot)
		assertThat(t, "the link, and no error, from the connect tool", strings.Contains(body, link) && !strings.Contains(body, "isError"), body)
	})
	initialize := func(capabilities string) (session, body string) {
		t.Helper()
		r := f.legacy(
			"crm", "", "1", "initialize", `{"protocolVersion":"2025-11-25","capabilities":`+capabilities+`,"clientInfo":{"name":"t","version":"1"}}`,
			bearer...,
		)
		resp, body := f.do(p.rt, r)
		return resp.Header.Get("Mcp-Session-Id"), body
	}
	early, instructions := initialize(cannot)
	assertThat(t, "a session with the link in its instructions before an account is connected",
		early != "" && strings.Contains(instructions, link), instructions)
	heard := f.stream(p.rt, f.request(http.MethodGet, "crm", "", append(bearer, "Accept", "text/event-stream", "Mcp-Session-Id", early)...))
	t.Run("stream and end of a session", func(t *testing.T) {
		for _, method := range []string{http.MethodGet, http.MethodDelete} {
			resp, body := f.do(p.rt, f.request(method, "crm", "", append(bearer, "Accept", "text/event-stream")...))
			assertThat(
				t, "403 connect_needed with the link for "+method,
				resp.StatusCode == http.StatusForbidden && strings.Contains(body, "connect_needed") && strings.Contains(body, link),
				resp.StatusCode, body,
			)
		}
	})

	b := newBrowser(t, p.idp, f)
	agreed := make(chan string)
	// The client repeats its call before the user has finished connecting. The call must wait for the account, and then succeed.
	go func() {
		r := f.post("crm", `{"jsonrpc":"2.0","id":"7","method":"tools/call","params":{"name":"t",`+
			`"inputResponses":{"sallyport-connect":{"action":"accept"}},`+
			`"_meta":{"io.modelcontextprotocol/protocolVersion":"2026-07-28","io.modelcontextprotocol/clientCapabilities":`+asks+`}}}`,
			append(bearer, "Mcp-Protocol-Version", "2026-07-28", "Mcp-Method", "tools/call", "Mcp-Name", "t")...)
		resp, err := p.rt.RoundTrip(r)
		if err != nil {
			agreed <- err.Error()
			return
		}
		defer resp.Body.Close()
		body, _ := io.ReadAll(resp.Body)
		agreed <- string(body)
	}()
	b.connect(link)
	said := <-agreed
	assertThat(t, "the waiting call to succeed once the account is connected", strings.Contains(said, `"done"`), said)
	said = heard.next()
	assertThat(t, "a tools/list_changed notification", strings.Contains(said, "tools/list_changed"), said)
	_, said = f.do(p.rt, f.legacy("crm", early, "1", "tools/call", `{"name":"t"}`, bearer...))
	assertThat(t, "the session to keep working", strings.Contains(said, `"done"`), said)
	t.Run("the repetition of a modern client", func(t *testing.T) {
		for inputs, rest := range map[string]string{
			`{"sallyport-connect":{"action":"accept"}}`:                              ``,
			`{"sallyport-connect":{"action":"accept"},"theirs":{"action":"cancel"}}`: `{"theirs":{"action":"cancel"}}`,
			`{"theirs":{"action":"cancel"}}`:                                         `{"theirs":{"action":"cancel"}}`,
		} {
			body := modern("tools/call", `"name":"t","arguments":{"a":12345678901234567890},"inputResponses":`+inputs, asks)
			assertThat(t, "the call with the inputs "+inputs+" to succeed", strings.Contains(body, `"done"`), body)
			calls := p.crm.got("tools/call")
			last := calls[len(calls)-1]
			var params struct{ InputResponses json.RawMessage }
			err := json.Unmarshal(last.Params, &params)
			assertThat(
				t, "the inputs "+inputs+" at the upstream without the gateway's own",
				err == nil && string(params.InputResponses) == rest && !strings.Contains(last.Body, "sallyport-connect"), last.Body,
			)
			assertThat(t, "the arguments and the id unchanged at the upstream",
				strings.Contains(last.Body, `{"a":12345678901234567890}`) && string(last.ID) == `"7"`, last.Body)
		}
	})
	session, body := initialize(`{"elicitation":{"url":{}}}`)
	plain, _ := initialize(cannot)
	assertThat(t, "two sessions from initialize", session != "" && plain != "", body)
	b.assertPage(b.press(b.open("/connect"), "disconnect"), http.StatusOK, "Disconnected.")
	t.Run("legacy sessions", func(t *testing.T) {
		in := func(session, method, params string) string {
			t.Helper()
			resp, body := f.do(p.rt, f.legacy("crm", session, "7", method, params, bearer...))
			assertThat(t, "status 200 for "+method, resp.StatusCode == http.StatusOK, resp.StatusCode, body)
			return body
		}
		withoutStream := in(session, "tools/call", `{"name":"t"}`)
		assertThat(t, "the link in a result for a client without a stream", withoutInvitation(p.link(withoutStream)) == link, withoutStream)
		listening, _ := initialize(asks)
		f.stream(p.rt, f.request(http.MethodGet, "crm", "", append(bearer, "Accept", "text/event-stream", "Mcp-Session-Id", listening)...))
		assertURLElicitation(t, in(listening, "tools/call", `{"name":"t"}`), link)
		body := in(plain, "tools/call", `{"name":"t"}`)
		assertThat(t, "a legacy result with the link for tools/call",
			withoutInvitation(p.link(body)) == link && !strings.Contains(body, "resultType"), body)
		assertThat(t, "the tool connect_crm in tools/list", strings.Contains(in(plain, "tools/list", `{}`), "connect_crm"))
	})
	p.assertNoTokenLeaked()
}

func TestNoConnectLinkWithoutAPublicURL_Long(t *testing.T) {
	t.Parallel()
	f := launch(t)
	p := newPeople(t, onlyModernEra, f)
	alice := p.token("corp#alice")
	p.waitForWrite(f.admin(http.MethodDelete, "/v1/clusters/default", ""))
	a := decode(t, p.call(f, alice.Token, "t"))
	assertThat(t, "error 1004 with advice to set spec.publicURL",
		a.Error.Code == 1004 && strings.Contains(a.text(), "ask an operator to set spec.publicURL"), a.text())
	b := newBrowser(t, p.idp, f)
	b.assertPage(b.open("/login"), http.StatusServiceUnavailable, "The gateway has no public address")
	b.assertPage(b.open("/oauth/client/"+strings.Repeat("0f", 16)), http.StatusNotFound, "public address")
	b.assertPage(b.open("/oauth/client/any"), http.StatusNotFound, "no client metadata document")
}

// assertURLElicitation checks that an error is the URL elicitation of MCP 2025-11-25.
func assertURLElicitation(t *testing.T, body, link string) {
	t.Helper()
	var a struct {
		Error struct {
			Code int
			Data struct{ Elicitations []urlElicitation }
		}
	}
	err := json.Unmarshal([]byte(body), &a)
	asked := a.Error.Data.Elicitations
	assertThat(t, "error -32042 with a URL elicitation of the link",
		err == nil && a.Error.Code == -32042 && len(asked) == 1 && asked[0].Mode == "url" && withoutInvitation(asked[0].URL) == link &&
			asked[0].ElicitationID != "" && asked[0].Message != "", body)
}

func flat(h http.Header) (pairs []string) {
	for name, values := range h {
		pairs = append(pairs, name, values[0])
	}
	return pairs
}
