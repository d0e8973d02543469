package permit

import (
	"bytes"
	"errors"
	"html"
	"net/http"
	"regexp"
	"strconv"
	"strings"
	"sync"

	"github.com/sallyport-gateway/sallyport/api/auditrecord"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/internal/oauthmeta"
	"github.com/sallyport-gateway/sallyport/internal/textfile"
	"github.com/sallyport-gateway/sallyport/node/credential"
	"github.com/sallyport-gateway/sallyport/node/credential/presented"
	"github.com/sallyport-gateway/sallyport/node/credential/tokenclient"
	"github.com/sallyport-gateway/sallyport/node/gateway/conceal"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// This file turns the refusal of an upstream or a token endpoint into audit.Record.Refusal. That text is for operators only, so it never
// becomes part of an error's message, which agents, logs and health conditions get.

const (
	// maxRefusalBody is how much of a body is searched for text. A firewall's page begins with styles and scripts.
	maxRefusalBody = 16 << 10
	maxExcerpt     = 300
	// excerptMargin is how far beyond the excerpt secrets are looked for, so that the cut leaves no beginning of one.
	excerptMargin = 64
)

// htmlMarkup matches the parts of a web page that are not its text, also if the page is cut off within them.
var htmlMarkup = regexp.MustCompile(`(?is)<style\b.*?(</style>|$)|<script\b.*?(</script>|$)|<[^>]*(>|$)`)

// Refusal collects the body of an upstream's error response while others read it. It is safe for concurrent use.
type Refusal struct {
	summary   string // the gateway's own words, such as the status
	challenge string // the error in WWW-Authenticate
	isHTML    bool
	// ofTokenEndpoint is set instead of all other fields if the refused credential could not be replaced.
	ofTokenEndpoint string
	// secrets are what the request carried besides its message. callerSecrets are those among them that the response is not masked for.
	secrets, callerSecrets []crypto.Secret

	mu   sync.Mutex // protects body
	body []byte
}

// Add appends bytes of the body, in which the credential is already masked. A nil *Refusal drops them.
func (r *Refusal) Add(part []byte) {
	if r == nil {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.body = append(r.body, part[:min(len(part), maxRefusalBody-len(r.body))]...)
}

// RefusedRequest describes the request that an upstream has refused.
type RefusedRequest struct {
	// Method is the MCP method, or the HTTP method if there is no message.
	Method string
	Header http.Header
	// IsUnreadable is set if the response has an encoding in which secrets cannot be masked.
	IsUnreadable bool
}

// NoteRefusal keeps an error response as the reason why the permit's request may fail. It returns the Refusal to which to add the body,
// which is nil if the body must not be recorded.
func (t *Attempt) NoteRefusal(sent RefusedRequest, resp *http.Response) *Refusal {
	p := t.permit
	omission := p.whyOmitBody(sent, resp.StatusCode)
	r := t.newRefusal(auditrecord.RefusalSummary(resp.StatusCode, omission), sent.Header)
	r.isHTML = mcp.MediaType(resp.Header) == "text/html"
	r.challenge = challengeError(resp.Header, t.Secrets())
	p.progress.refusal.Store(r)
	if omission != "" {
		return nil
	}
	return r
}

// NoteRefusedHandshake keeps the JSON-RPC error with which an upstream has answered initialize. The client gets only its code.
func (p *Permit) NoteRefusedHandshake(failure *pipeline.ReplyError) {
	r := new(p.Attempt()).newRefusal("JSON-RPC error "+strconv.Itoa(failure.Code), nil)
	r.Add([]byte(failure.Message))
	p.progress.refusal.Store(r)
}

func (t *Attempt) newRefusal(summary string, sent http.Header) *Refusal {
	r := &Refusal{summary: summary, secrets: t.sentCredential().Secrets()}
	req := t.permit.req
	for _, value := range req.ForwardedHeaders(req.Upstream) {
		r.callerSecrets = append(r.callerSecrets, crypto.SecretString(value))
	}
	for _, name := range []string{"Cookie", mcp.HeaderSession} {
		if value := sent.Get(name); value != "" {
			r.callerSecrets = append(r.callerSecrets, crypto.SecretString(value))
		}
	}
	r.secrets = append(r.secrets, r.callerSecrets...)
	return r
}

// ForgetRefusal drops the noted refusal, because the request has got past it.
func (p *Permit) ForgetRefusal() {
	if p.progress.refusal.Load() != nil {
		p.progress.refusal.Store(nil)
	}
}

// sharedRefusalOmits lists the parts of an identity in which two requests may differ although the upstream gets the same credential and
// headers from both. HasSameAccount compares the generations.
const sharedRefusalOmits = pipeline.PartCaller | pipeline.PartToken | pipeline.PartClientSession | pipeline.PartGeneration |
	pipeline.PartCapabilities | pipeline.PartDeclared

// SharedRefusal is the refusal of a handshake for which other requests have waited. It is shared only by requests that the upstream cannot
// tell apart, because its text may be about the credential. Each record applies the redactions of its own request.
type SharedRefusal struct {
	refusal *Refusal
	sender  pipeline.Identity
	mark    raftfsm.AccountMark
}

// ShareRefusal returns the noted refusal, if there is one. The refused request must have carried none of the caller's data.
func (p *Permit) ShareRefusal() (_ SharedRefusal, ok bool) {
	r := p.progress.refusal.Load()
	return SharedRefusal{r, p.Identity(), p.Mark()}, r != nil
}

// AdoptRefusal notes a shared refusal as the permit's own. It returns false, and notes nothing, if another credential was refused.
func (p *Permit) AdoptRefusal(shared SharedRefusal) bool {
	if p.progress.refusal.Load() == shared.refusal { // this permit has made the handshake
		return true
	}
	if !hasSameCredential(p.Identity(), shared.sender) || !p.HasSameAccount(shared.mark) {
		return false
	}
	p.progress.refusal.Store(shared.refusal)
	return true
}

func hasSameCredential(a, b pipeline.Identity) bool {
	return a.Without(sharedRefusalOmits) == b.Without(sharedRefusalOmits)
}

// whyOmitBody returns why the body of an error response must not be recorded, or "".
func (p *Permit) whyOmitBody(sent RefusedRequest, status int) string {
	// Servers quote the caller's data in validation errors and stack traces.
	mayEchoArguments := status == http.StatusBadRequest || status == http.StatusUnprocessableEntity || status >= http.StatusInternalServerError
	// Any other answer of a REST API than 401 is a tool's result.
	isResult := p.req.Upstream.IsREST() && status != http.StatusUnauthorized
	hasRunNoTool := !carriesCallerData(sent.Method) || status == http.StatusUnauthorized || status == http.StatusTooManyRequests
	isRecorded := p.req.Is("tools/call") && p.req.Upstream.Recording.ModeAt(p.req.Began) != ""
	switch {
	case sent.IsUnreadable:
		return "has an unknown encoding"
	case hasRunNoTool && !isResult:
		return ""
	case p.HasChecks(p.req, p.req.RedactionQuery()): // this copy of the body never passes the check
		return "is not recorded, because a check of results might hide a part of it"
	case (mayEchoArguments || isResult) && !isRecorded && !p.authority.cfg.Auditor.RecordArguments:
		return auditrecord.TextOmittedByDefault
	}
	return ""
}

func carriesCallerData(method string) bool {
	switch method {
	case "initialize", "notifications/initialized", "server/discover", "ping", http.MethodDelete:
		return false
	}
	_, isList := mcp.IsList(method)
	return !isList
}

// challengeError returns the error in a Bearer challenge (RFC 6750, section 3), which is often the only reason that a 401 gives.
func challengeError(header http.Header, secrets *conceal.Secrets) string {
	masked := http.Header{}
	for _, value := range header.Values("WWW-Authenticate") {
		masked.Add("WWW-Authenticate", string(secrets.Mask([]byte(value))))
	}
	challenge := oauthmeta.ParseChallenge(masked)
	return strings.TrimSpace(challenge.Error + " " + challenge.ErrorDescription)
}

// ExplainFailure adds the upstream's last refusal to the outcome of a request, if that has failed. failure is the handler's error.
func (p *Permit) ExplainFailure(outcome *pipeline.Outcome, failure error) {
	if failure != nil || auditrecord.IsFailure(string(outcome.Status)) {
		outcome.Refusal = p.describeRefusal(outcome.ArgumentSecrets)
		outcome.UpstreamStatus = p.LastStatus()
	}
}

func (p *Permit) describeRefusal(argumentSecrets []crypto.Secret) string {
	r := p.progress.refusal.Load()
	if r == nil {
		return ""
	}
	redact := func(text string) string { return p.authority.redactRefusal(p.req, text, argumentSecrets) }
	if r.ofTokenEndpoint != "" {
		return redact(r.ofTokenEndpoint)
	}
	if text := r.excerpt(redact); text != "" {
		return r.summary + ": " + text
	}
	return r.summary
}

// tokenRefusalOf returns the token endpoint's answer behind a failure to get a credential, or "".
func tokenRefusalOf(err error) string {
	if err == nil {
		return ""
	}
	if failure, ok := errors.AsType[*presented.Failure](err); ok {
		return failure.Refusal
	}
	return credential.RefusalOf(err)
}

// withoutRefusal returns a failure to get a credential without the token endpoint's words, for logs and for fields that teams see.
func withoutRefusal(err error) error {
	if credential.RefusalOf(err) == "" {
		return err
	}
	if failed, ok := errors.AsType[*tokenclient.Error](err); ok {
		return withoutDescription(failed)
	}
	if errors.Is(err, credential.ErrConnect) {
		return credential.ErrConnect
	}
	return errors.New("the user's token could not be refreshed")
}

func withoutDescription(e *tokenclient.Error) error {
	return &tokenclient.Error{Outcome: e.Outcome, Status: e.Status, Code: e.Code}
}

// noteTokenRefusal keeps the refusal of a token endpoint, which its client has already masked and shortened.
func (p *Permit) noteTokenRefusal(text string) {
	if text != "" {
		p.progress.refusal.Store(&Refusal{ofTokenEndpoint: text})
	}
}

// text returns all that the server has said.
func (r *Refusal) text() string {
	r.mu.Lock()
	defer r.mu.Unlock()
	body := r.body
	if bytes.IndexByte(body, 0) >= 0 { // such as compressed data without a Content-Encoding, in which nothing can be masked
		body = []byte("(binary data)")
	}
	text := string(conceal.New(r.callerSecrets...).Mask([]byte(r.challenge + "\n" + string(body))))
	if r.isHTML { // a character reference would hide a value from masks and redactions
		text = html.UnescapeString(htmlMarkup.ReplaceAllString(text, "\n"))
		text = string(conceal.New(r.secrets...).Mask([]byte(text)))
	}
	return strings.TrimSpace(strings.ToValidUTF8(text, "?"))
}

// excerpt returns the beginning of the text, as one line. The cut comes last, because no redaction or mask would find half of a value.
func (r *Refusal) excerpt(redact func(string) string) string {
	// Some rules need the original lines, as they have them in a result. Others match only once the parts of a web page are joined.
	text := redact(r.text())
	if line := strings.Join(strings.Fields(text), " "); line != text {
		text = redact(line)
	}
	// Whole secrets are masked by now. This also finds short ones, and the parts that a server quotes or a broken connection leaves.
	secrets := make([]string, len(r.secrets))
	for i, secret := range r.secrets {
		secrets[i] = strings.TrimPrefix(secret.ExposeString(), "Bearer ")
	}
	text = oauthmeta.Mask(text[:min(len(text), maxExcerpt+excerptMargin)], secrets)
	return pipeline.Truncate(textfile.Visible(strings.ToValidUTF8(text, "?")), maxExcerpt)
}

// redactRefusal applies a request's redactions to an outside server's text, as to the message of a JSON-RPC error. It also masks secrets
// as in recorded content.
func (a *Authority) redactRefusal(req *pipeline.Request, text string, known []crypto.Secret) string {
	if text == "" {
		return ""
	}
	text = string(maskContent(req, []byte(text), known).text)
	rules := a.cfg.Redactions.For(req.RedactionQuery())
	if rules == nil {
		return text
	}
	redacted, _, err := rules.Failure(mcp.Object{{Name: "message", Value: mcp.Quote(text)}}.JSON())
	if message, ok := mcp.ObjectOrEmpty(redacted).Text("message"); ok && err == nil {
		return message
	}
	return "a redaction withholds the text"
}
