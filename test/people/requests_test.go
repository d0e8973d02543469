package people

import (
	"crypto/rand"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"time"
)

const formType = "application/x-www-form-urlencoded"

type response struct {
	*httptest.ResponseRecorder
	request *http.Request
}

func newRequest(method, path, bearer, contentType, body string) *http.Request {
	r := must(http.NewRequest(method, publicURL+path, strings.NewReader(body)))
	r.RemoteAddr = "127.0.0.1:1"
	r.Header.Set("Content-Type", contentType)
	if bearer != "" {
		r.Header.Set("Authorization", "Bearer "+bearer)
	}
	return r
}

func (w *world) send(r *http.Request) response {
	recorder := httptest.NewRecorder()
	w.node.ServeHTTP(recorder, r)
	return response{recorder, r}
}

func (w *world) sendJSON(method, path, bearer string, body object) response {
	return w.send(newRequest(method, path, bearer, "application/json", string(must(json.Marshal(body)))))
}

// expect checks the response's status: it must be below 400 if success is true, and 4xx otherwise. Any other status aborts the current
// sequence of steps. The function returns its argument.
func (r response) expect(success bool) bool {
	if r.Code >= 500 || success != (r.Code < 400) {
		panic(difference{fmt.Sprintf("the status is %d, want success: %t", r.Code, success), r.String()})
	}
	return success
}

func (r response) String() string {
	_, page, isPage := strings.Cut(r.Body.String(), "<h1")
	if !isPage {
		page = r.Body.String()
	}
	return fmt.Sprintf("%s %s: %.500s", r.request.Method, r.request.URL.Path, strings.Join(strings.Fields(page), " "))
}

func (r response) decode(into any) {
	if err := json.Unmarshal(r.Body.Bytes(), into); err != nil {
		panic(difference{"the response is not the expected JSON", r.String()})
	}
}

// field requires a successful response, and returns one of its string fields.
func (r response) field(name string) string {
	r.expect(true)
	var fields object
	r.decode(&fields)
	text, _ := fields[name].(string)
	return text
}

func (w *world) admin(path string, body object) response {
	return w.sendJSON(http.MethodPost, "/v1/"+path, w.owner, body)
}

func (w *world) scim(method, path string, body object) response {
	return w.sendJSON(method, "/idp/corp/scim/v2/"+path, scimToken, body)
}

func (w *world) patch(resource, op, path string, value any) response {
	return w.scim(http.MethodPatch, resource, object{
		"schemas": []string{"urn:ietf:params:scim:api:messages:2.0:PatchOp"}, "Operations": []object{{"op": op, "path": path, "value": value}},
	})
}

// requestToken posts a form to /oauth/token, and checks that the request succeeds or fails as expected. On success it stores the new token
// in t, and adds t to the tokens that are checked after each step.
func (w *world) requestToken(t *token, success bool, form url.Values) {
	r := w.send(newRequest(http.MethodPost, "/oauth/token", "", formType, form.Encode()))
	if !r.expect(success) {
		return
	}
	var granted struct {
		Access  string `json:"access_token"`
		Refresh string `json:"refresh_token"`
		Seconds int    `json:"expires_in"`
	}
	r.decode(&granted)
	t.value, t.refresh = granted.Access, granted.Refresh
	t.expires = time.Now().Add(time.Duration(granted.Seconds) * time.Second)
	w.tokens = append(w.tokens, t)
}

func (p *person) login() string                { return p.firstName() + "@login.example" }
func (p *person) address(domain string) string { return p.firstName() + "@" + domain + ".example" }

// sign returns a JWT of the identity provider's current issuer.
func (w *world) sign(typ string, payload object) string {
	maps.Copy(payload, object{"iss": w.outside.issuer(w.issuer), "iat": time.Now().Unix(), "jti": rand.Text()})
	return w.outside.key.Sign(object{"typ": typ}, payload)
}

// signClaims returns a JWT with a user's ids and the given claims, signed by the identity provider.
func (w *world) signClaims(typ string, u *user, c claims, lifetime time.Duration, payload object) string {
	login, address := u.login(), u.address(c.domain)
	if c.isRenamed {
		login, address = "new-"+login, "new-"+address
	}
	maps.Copy(payload, object{"sub": u.name, "oid": "oid-" + u.name, "preferred_username": login, "exp": time.Now().Add(lifetime).Unix()})
	if c.groups != nil {
		payload["groups"] = c.groups
	}
	if c.employeeType != "" {
		payload["employeeType"] = c.employeeType
	}
	if c.domain != "" {
		payload["email"], payload["email_verified"] = address, true
	}
	return w.sign(typ, payload)
}

func (w *world) sendEvent(u *user, profile, kind string, members object) {
	members["event_timestamp"] = time.Now().Unix()
	event := w.sign("secevent+jwt", object{
		"aud": "sallyport", "sub_id": object{"format": "iss_sub", "iss": w.outside.issuer(w.issuer), "sub": u.name},
		"events": object{"https://schemas.openid.net/secevent/" + profile + "/event-type/" + kind: members},
	})
	w.send(newRequest(http.MethodPost, "/idp/corp/events", "", "application/secevent+jwt", event)).expect(true)
}

// A tool call has one of these outcomes. "denied" means that a valid token may not make the call, and "refused" means status 401.
const (
	allowed        = "allowed"
	denied         = "denied"
	refused        = "refused"
	mustConnect    = "asked to connect"
	mustBeApproved = "held for approval"
)

func allowedAs(account string) string {
	if account == "" {
		return allowed
	}
	return allowed + " as " + account
}

func (w *world) call(t *token, upstream, tool string) (outcome string, _ response) {
	return w.callWith(t, upstream, tool, "{}")
}

func (w *world) callWith(t *token, upstream, tool, arguments string) (outcome string, _ response) {
	request := newRequest(http.MethodPost, "/mcp/"+upstream, t.value, "application/json",
		`{"jsonrpc":"2.0","id":1,"method":"tools/call","params":{"name":"`+tool+`","arguments":`+arguments+`,"_meta":{`+
			`"io.modelcontextprotocol/protocolVersion":"2026-07-28","io.modelcontextprotocol/clientCapabilities":{}}}}`)
	maps.Copy(request.Header, http.Header{
		"Accept": {"application/json"}, "Mcp-Protocol-Version": {"2026-07-28"}, "Mcp-Method": {"tools/call"}, "Mcp-Name": {tool},
	})
	r := w.send(request)
	body := r.Body.String()
	_, account, isAllowed := strings.Cut(body, `"text":"`+allowed)
	switch {
	case r.Code == http.StatusUnauthorized:
		return refused, r
	case isAllowed:
		account, _, _ = strings.Cut(account, `"`)
		return allowed + account, r
	case strings.Contains(body, publicURL+"/connect/mail"):
		return mustConnect, r
	case strings.Contains(body, publicURL+"/approvals/"), strings.Contains(body, "too many requests for approval"):
		return mustBeApproved, r
	case strings.Contains(body, `"code":1001`), strings.Contains(body, publicURL+"/login"):
		return denied, r
	}
	return "failed", r
}
