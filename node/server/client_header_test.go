package server

import (
	"encoding/base64"
	"net/http"
	"slices"
	"strings"
	"testing"
)

// Proxies route and authorize by the MCP headers, so the headers must agree with the body (MCP 2026-07-28, server validation).
func TestMCPHeadersMustMatchTheRequestBody(t *testing.T) {
	t.Parallel()
	f := launch(t)
	u := newScriptedUpstream(t, bothEras, func(w http.ResponseWriter, s *upstreamRequest) {
		if s.Method == "tools/list" {
			reply(w, s, `{"resultType":"complete","tools":[{"name":"t","inputSchema":{"type":"object","properties":{"region":{"type":"string",`+
				`"x-mcp-header":"Region"},"n":{"type":"integer","x-mcp-header":"N"}}}}]}`)
			return
		}
		serveSuccess(w, s)
	})
	f.upstream("u", u.URL)
	protocols := f.protocols()
	f.do(protocols["HTTP/1.1"], f.message("u", "1", "tools/list", ""))
	before := len(u.got(""))
	b64 := func(s string) string { return "=?base64?" + base64.StdEncoding.EncodeToString([]byte(s)) + "?=" }
	const arguments = `{"region":"ü"}`
	region := b64("ü")
	for name, c := range map[string]struct {
		header []string
		status int
		code   int
		words  string
	}{
		"another name":           {[]string{"Mcp-Name", "other"}, 400, -32020, "Mcp-Name"},
		"no name":                {[]string{"Mcp-Name", ""}, 400, -32020, "Mcp-Name is missing"},
		"a name in another case": {[]string{"Mcp-Name", "T"}, 400, -32020, "Mcp-Name"},
		"another name, encoded":  {[]string{"Mcp-Name", b64("other")}, 400, -32020, "Mcp-Name"},
		"broken base64":          {[]string{"Mcp-Name", "=?base64?!!!?="}, 400, -32020, "Mcp-Name"},
		"base64 without padding": {[]string{"Mcp-Name", "=?base64?dA?="}, 400, -32020, "Mcp-Name"},
		"base64 that is no UTF-8": {
			[]string{"Mcp-Name", "=?base64?" + base64.StdEncoding.EncodeToString([]byte{0xff}) + "?="}, 400, -32020, "UTF-8",
		},
		"upper case sentinel":     {[]string{"Mcp-Name", "=?BASE64?dA==?="}, 400, -32020, "Mcp-Name"},
		"another method":          {[]string{"Mcp-Method", "tools/list"}, 400, -32020, "Mcp-Method"},
		"no method":               {[]string{"Mcp-Method", ""}, 400, -32020, "Mcp-Method is missing"},
		"no version":              {[]string{"Mcp-Protocol-Version", ""}, 400, -32020, "Mcp-Protocol-Version is missing"},
		"another version":         {[]string{"Mcp-Protocol-Version", "2025-11-25"}, 400, -32020, "MCP-Protocol-Version"},
		"a later version":         {[]string{"Mcp-Protocol-Version", "2027-01-01"}, 400, -32020, "MCP-Protocol-Version"},
		"a param that differs":    {[]string{"Mcp-Param-Region", "eu"}, 400, -32020, "Mcp-Param-Region"},
		"a param that is missing": {[]string{"Mcp-Param-Region", ""}, 400, -32020, "Mcp-Param-Region"},
		"a param too many":        {[]string{"Mcp-Param-Region", region, "Mcp-Param-N", "1"}, 400, -32020, "Mcp-Param-N"},
		"encoded name":            {[]string{"Mcp-Name", b64("t"), "Mcp-Param-Region", region}, 200, 0, ""},
		"plain name":              {[]string{"Mcp-Param-Region", region}, 200, 0, ""},
		"an unknown param":        {[]string{"Mcp-Param-Region", region, "Mcp-Param-Zone", "x"}, 200, 0, ""},
	} {
		for _, rt := range protocols {
			resp, body := f.do(rt, f.modern("u", "1", "t", arguments, c.header...))
			assertResponse(t, resp, body, c.status, c.code, c.words)
			if t.Failed() {
				t.Fatalf("the failure above is for the case %q", name)
			}
		}
	}
	sent := u.got("")[before:]
	assertThat(t, "9 calls at the upstream", len(sent) == 9, len(sent))
	zones := 0
	for _, s := range sent {
		assertThat(
			t, "the headers Mcp-Param-Region and Mcp-Method at the upstream",
			s.Header.Get("Mcp-Param-Region") == region && s.Header.Get("Mcp-Method") == "tools/call",
			s.Header,
		)
		zones += len(s.Header["Mcp-Param-Zone"])
	}
	assertThat(t, "unknown parameter headers forwarded on 3 calls", zones == 3, zones)
	for _, name := range []string{"Mcp-Name", "Mcp-Method", "Mcp-Protocol-Version", "Mcp-Param-Region"} {
		r := f.modern("u", "1", "t", arguments, "Mcp-Param-Region", region)
		r.Header[name] = append(slices.Clone(r.Header[name]), r.Header[name]...)
		resp, body := f.do(protocols["HTTP/2.0"], r)
		assertResponse(t, resp, body, http.StatusBadRequest, -32020, "")
	}
	resp, body := f.do(protocols["HTTP/2.0"], f.modern("u", "1", "t", `{"region":"1001"}`, "Mcp-Param-Region", "2002"))
	assertResponse(t, resp, body, http.StatusBadRequest, -32020, "Mcp-Param-Region")
	f.waitFor("the tool to be known to the cluster", func() bool { _, ok := f.cluster.Read().Tool("u", "t"); return ok })
	f.restart()
	resp, body = f.do(f.protocols()["HTTP/2.0"], f.modern("u", "1", "t", arguments, "Mcp-Param-Region", "eu"))
	assertResponse(t, resp, body, http.StatusBadRequest, -32020, "Mcp-Param-Region")
}

func TestProtocolVersionsAreValidated(t *testing.T) {
	t.Parallel()
	f := launch(t)
	u := newScriptedUpstream(t, bothEras, serveSuccess)
	f.upstream("u", u.URL)
	rt := f.protocols()["HTTP/3.0"]
	session := f.openSession(rt, "u")
	before := len(u.got(""))
	future := func(version string) *http.Request {
		body := strings.ReplaceAll(`{"jsonrpc":"2.0","id":1,"method":"tools/call",`+callParams+`}`, "2026-07-28", version)
		return f.post("u", body, "Mcp-Protocol-Version", version, "Mcp-Method", "tools/call", "Mcp-Name", "t")
	}
	for _, version := range []string{"2026-07-29", "2099-01-01", "2025-11-25", "draft", "9999999999"} {
		resp, body := f.do(rt, future(version))
		assertResponse(t, resp, body, http.StatusBadRequest, -32022, "unsupported protocol version")
		assertThat(t, "the error to name the supported and the requested version",
			strings.Contains(body, `"2026-07-28"`) && strings.Contains(body, `"requested":"`+version+`"`), body)
	}
	for _, version := range []string{"2025-11-24", "latest", "1.0", "2025-11-25, 2026-07-28"} {
		resp, body := f.do(rt, f.legacy("u", session, "1", "tools/call", `{"name":"t"}`, "Mcp-Protocol-Version", version))
		assertResponse(t, resp, body, http.StatusBadRequest, -32022, "unsupported protocol version")
		resp, body = f.do(rt, f.legacy("u", session, "", "notifications/initialized", `{}`, "Mcp-Protocol-Version", version))
		assertResponse(t, resp, body, http.StatusBadRequest, 0, "names no version")
		resp, body = f.do(
			rt, f.request(http.MethodGet, "u", "", "Accept", "text/event-stream", "Mcp-Session-Id", session, "Mcp-Protocol-Version", version),
		)
		assertResponse(t, resp, body, http.StatusBadRequest, 0, "names no version")
	}
	twice := f.legacy("u", session, "1", "tools/call", `{"name":"t"}`)
	twice.Header["Mcp-Protocol-Version"] = []string{"2025-11-25", "2026-07-28"}
	resp, body := f.do(rt, twice)
	assertResponse(t, resp, body, http.StatusBadRequest, -32022, "unsupported protocol version")
	resp, body = f.do(rt, f.post("u", `{"jsonrpc":"2.0","id":1,"method":"tools/call","params":{"name":"t"}}`, "Mcp-Protocol-Version",
		"2026-07-28", "Mcp-Method", "tools/call", "Mcp-Name", "t"))
	assertResponse(t, resp, body, http.StatusBadRequest, -32602, "_meta")
	assertThat(t, "no request with an invalid version to reach the upstream", len(u.got("")) == before, len(u.got("")))
	resp, body = f.do(rt, f.legacy("u", session, "1", "tools/call", `{"name":"t"}`, "Mcp-Protocol-Version", ""))
	assertThat(t, "a request without a version to succeed as legacy", resp.StatusCode == http.StatusOK && strings.Contains(body, "done"), body)
	for _, method := range []string{http.MethodGet, http.MethodDelete} {
		resp, body = f.do(
			rt, f.request(method, "u", "", "Accept", "text/event-stream", "Mcp-Session-Id", session, "Mcp-Protocol-Version", "2026-07-28"),
		)
		assertResponse(t, resp, body, http.StatusMethodNotAllowed, 0, "POST only")
		assertThat(t, "Allow: POST", resp.Header.Get("Allow") == "POST", resp.Header)
	}
}

func TestHTTPRequestsAreValidatedBeforeParsing(t *testing.T) {
	t.Parallel()
	f := launch(t)
	u := newScriptedUpstream(t, onlyModernEra, serveSuccess)
	f.upstream("u", u.URL)
	protocols := f.protocols()
	for name, c := range map[string]struct {
		method string
		header []string
		status int
		words  string
	}{
		"no content type":        {"POST", []string{"Content-Type", ""}, 415, "Content-Type: application/json"},
		"text":                   {"POST", []string{"Content-Type", "text/plain"}, 415, "Content-Type: application/json"},
		"a form":                 {"POST", []string{"Content-Type", "application/x-www-form-urlencoded"}, 415, "Content-Type: application/json"},
		"a broken content type":  {"POST", []string{"Content-Type", "application/json; charset"}, 415, "Content-Type: application/json"},
		"gzip":                   {"POST", []string{"Content-Encoding", "gzip"}, 415, "without Content-Encoding"},
		"accepts events alone":   {"POST", []string{"Accept", "text/event-stream"}, 406, "Accept: application/json, text/event-stream"},
		"a GET for JSON":         {"GET", []string{"Accept", "application/json"}, 406, "Accept: text/event-stream"},
		"PUT":                    {"PUT", nil, 405, "MCP uses POST"},
		"PATCH":                  {"PATCH", nil, 405, "MCP uses POST"},
		"another host":           {"POST", []string{"Host", "evil.example"}, 421, "use its address or advertised name"},
		"a host that looks own":  {"POST", []string{"Host", "localhost.evil.example"}, 421, "use its address or advertised name"},
		"another origin":         {"POST", []string{"Origin", "https://evil.example"}, 403, "set cluster allowedOrigins+="},
		"an origin by rebinding": {"POST", []string{"Origin", "http://127.0.0.1.evil.example"}, 403, "pages of this origin"},
		"no origin":              {"POST", []string{"Origin", "null"}, 403, "pages of this origin"},
		"an origin of a file":    {"POST", []string{"Origin", "file://localhost"}, 403, "pages of this origin"},
		"an address elsewhere":   {"POST", []string{"Origin", "https://192.0.2.1"}, 403, "pages of this origin"},
	} {
		for proto, rt := range protocols {
			r := f.modern("u", "1", "t", "{}", c.header...)
			r.Method = c.method
			if c.method != http.MethodPost {
				r.Body, r.ContentLength = http.NoBody, 0
			}
			resp, body := f.do(rt, r)
			assertResponse(t, resp, body, c.status, 0, c.words)
			if resp.StatusCode == http.StatusMethodNotAllowed {
				assertThat(t, "Allow: POST, GET, DELETE", resp.Header.Get("Allow") == "POST, GET, DELETE", resp.Header)
			}
			if t.Failed() {
				t.Fatalf("the failure above is for %s over %s", name, proto)
			}
		}
	}
	assertThat(t, "no invalid HTTP request to reach the upstream", len(u.got("")) == 0)
	for _, header := range [][]string{
		{"Origin", "http://localhost:6274"},
		{"Origin", "https://127.0.0.1"},
		{"Host", "localhost"},
		{"Accept", "*/*"},
		{"Accept", "application/*;q=0.5, text/*"},
		{"Content-Type", "Application/JSON; charset=utf-8"},
	} {
		resp, body := f.do(protocols["HTTP/2.0"], f.modern("u", "1", "t", "{}", header...))
		assertThat(t, "the call to succeed with the header value "+header[1],
			resp.StatusCode == http.StatusOK && strings.Contains(body, "done"), resp.StatusCode, body)
	}
}

func TestCORSAllowsOnlyPermittedOrigins(t *testing.T) {
	t.Parallel()
	f := launch(t)
	u := newScriptedUpstream(t, onlyModernEra, serveSuccess)
	f.upstream("u", u.URL)
	rt := f.protocols()["HTTP/2.0"]
	for origin, status := range map[string]int{
		"http://localhost:6274": http.StatusNoContent, "https://evil.example": http.StatusForbidden, "": http.StatusMethodNotAllowed,
	} {
		resp, body := f.do(
			rt, f.request(http.MethodOptions, "u", "", "Origin", origin, "Access-Control-Request-Method", "POST", "Authorization", ""),
		)
		headers := resp.Header.Get("Access-Control-Allow-Headers")
		allowed := resp.Header.Get("Access-Control-Allow-Origin") == origin && strings.Contains(headers, "Authorization") &&
			strings.Contains(headers, "*")
		assertThat(
			t, "the preflight of "+origin+" to be allowed only for a permitted origin",
			resp.StatusCode == status && allowed == (status == http.StatusNoContent), resp.StatusCode, resp.Header, body,
		)
	}
	resp, _ := f.do(rt, f.modern("u", "1", "t", "{}", "Origin", "http://localhost:6274", "Authorization", ""))
	shown := resp.Header.Get("Access-Control-Allow-Origin") == "http://localhost:6274" &&
		strings.Contains(resp.Header.Get("Access-Control-Expose-Headers"), "WWW-Authenticate")
	assertThat(t, "401 with a challenge that browsers may read",
		resp.StatusCode == http.StatusUnauthorized && shown, resp.StatusCode, resp.Header)
}

// If each unknown method created a series, a caller without a token could grow the node's memory.
func TestInventedMethodsCreateNoMetricSeries(t *testing.T) {
	t.Parallel()
	f := launch(t)
	u := newScriptedUpstream(t, onlyModernEra, serveSuccess)
	f.upstream("u", u.URL)
	rt := f.protocols()["HTTP/1.1"]
	for _, method := range []string{"INVENTED", "BREW"} {
		r := f.modern("u", "1", "t", "{}", "Authorization", "")
		r.Method = method
		f.do(rt, r)
	}
	f.do(rt, f.message("u", "1", "invented/method", ""))
	families, err := f.metrics.Gather()
	if err != nil {
		t.Fatal(err)
	}
	for _, family := range families {
		for _, m := range family.GetMetric() {
			for _, l := range m.GetLabel() {
				if v := strings.ToLower(l.GetValue()); strings.Contains(v, "invented") || strings.Contains(v, "brew") {
					t.Errorf("metric %s has a label chosen by the client: %s=%q", family.GetName(), l.GetName(), l.GetValue())
				}
			}
		}
	}
}
