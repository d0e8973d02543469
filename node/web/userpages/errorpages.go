package userpages

import (
	"errors"
	"log/slog"
	"net/http"

	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/node/credential"
)

// Outcome identifies the error page for a failed sign-in or account connection.
type Outcome string

// The outcomes that have a page. An error from another package selects one with a method Outcome() string.
const (
	// Malformed is a callback with invalid parameters.
	Malformed Outcome = "malformed"
	// Unknown is a callback whose state matches no flow.
	Unknown Outcome = "unknown"
	// Used is a callback that was already processed.
	Used Outcome = "used"
	// Interrupted is a callback that an earlier leader began to process.
	Interrupted Outcome = "interrupted"
	// Expired is a callback that arrived after its flow expired.
	Expired Outcome = "expired"
	// OtherBrowser is a callback for a flow that a different browser started.
	OtherBrowser Outcome = "other-browser"
	// WrongIssuer is a callback from an unexpected authorization server (RFC 9207).
	WrongIssuer Outcome = "wrong-issuer"
	// Refused means that the user or the authorization server denied the request.
	Refused Outcome = "refused"
	// CodeRefused means that the token endpoint rejected the authorization code.
	CodeRefused Outcome = "code-refused"
	// Server means that the authorization server is unreachable or returned an error.
	Server Outcome = "server"
	// Identity means that the ID token failed verification.
	Identity Outcome = "identity"
	// Changed means that the configuration changed, or access was revoked, during the flow.
	Changed Outcome = "changed"
	// NoProvider means that the identity provider does not exist.
	NoProvider Outcome = "no-provider"
	// NoPublicURL means that the Cluster resource has no spec.publicURL.
	NoPublicURL Outcome = "no-public-url"
	// Return means that the page to return to after the sign-in is outside the gateway.
	Return Outcome = "return"
	// Disabled means that the identity provider has deactivated the user, or that an operator has suspended them.
	Disabled Outcome = "disabled"
	// Busy means that too many sign-ins are in progress.
	Busy Outcome = "busy"
	// BadValue is a personal API key that is not a valid header value.
	BadValue Outcome = "bad-value"
	// NoUpstream means that the upstream does not exist or has no per-user accounts.
	NoUpstream Outcome = "no-upstream"

	badLink            Outcome = "bad-link"
	deadLink           Outcome = "dead-link"
	expiredLink        Outcome = "expired-link"
	tokenWithoutUser   Outcome = "nobody"
	upstreamNotAllowed Outcome = "not-for-it"
	otherUser          Outcome = "other-user"
	signedOut          Outcome = "signed-out"
	badForm            Outcome = "bad-form"
)

// Error is an error with a page of its own.
type Error struct {
	Kind Outcome
	Err  error
}

// Error returns the text for logs.
func (e *Error) Error() string { return e.Err.Error() }

// Unwrap returns the cause.
func (e *Error) Unwrap() error { return e.Err }

// Outcome returns Kind as a string.
func (e *Error) Outcome() string { return string(e.Kind) }

var (
	errUnsafeRedirect = errors.New("the redirect URL is not safe to send a browser to")
	errLink           = errors.New("the link to the connect page has invalid parameters")
	errArguments      = errors.New("the arguments are not a JSON object")
	errForm           = errors.New("a form was submitted without a valid CSRF token, or from another site")
)

// explanation is the content of an outcome's page.
type explanation struct {
	status      int
	title, text string
}

// explain returns the page content for an outcome.
func explain(o Outcome) (explanation, bool) {
	e, ok := map[Outcome]explanation{
		Malformed: {http.StatusBadRequest, "This sign-in link is not valid", "The link is incomplete or was altered. Start again."},
		Unknown: {
			http.StatusBadRequest, "This sign-in is unknown or has expired",
			"This browser did not start it, or started it too long ago. Start again. If someone sent you this link, do not use it.",
		},
		Used: {
			http.StatusConflict, "This link has already been used",
			"The link works only once. If you went back or reloaded the page, your first attempt still counts: check your connections.",
		},
		Interrupted: {
			http.StatusConflict, "This sign-in was interrupted",
			"The gateway had a fault while handling it. Check your connections in a minute, and start again if the account is missing.",
		},
		Expired: {http.StatusGone, "This sign-in took too long", "A sign-in must be completed within a few minutes. Start again."},
		OtherBrowser: {
			http.StatusForbidden, "This sign-in was started in another browser",
			"Continue in that browser, or start again in this one. If someone sent you this link, do not use it.",
		},
		WrongIssuer: {
			http.StatusForbidden, "The response came from another server",
			"It is not from the server where you signed in, so the gateway ignored it. If this happens again, tell your IT team.",
		},
		Refused: {
			http.StatusForbidden, "The access was not granted",
			"You or the sign-in server denied the request. Nothing was changed.",
		},
		CodeRefused: {
			http.StatusBadGateway, "The sign-in could not be completed",
			"The sign-in server did not accept the last step. Start again. If this happens again, tell your IT team.",
		},
		Server: {
			http.StatusBadGateway, "The sign-in server cannot be used",
			"The server is unreachable or returned an error. Try again later, or tell your IT team, who can see the reason.",
		},
		Identity: {
			http.StatusBadGateway, "Your identity could not be verified",
			"The sign-in server's response is not valid, so you are not signed in. Tell your IT team.",
		},
		Changed: {
			http.StatusConflict, "Something changed in the meantime",
			"An administrator changed the settings, or the access was revoked. Nothing was connected. Start again.",
		},
		NoProvider: {
			http.StatusNotFound, "There is nowhere to sign in",
			"The identity provider is not configured on this gateway. Ask an administrator to apply an IdentityProvider resource.",
		},
		NoPublicURL: {
			http.StatusServiceUnavailable, "The gateway has no public address",
			"Ask an administrator to set publicURL in the Cluster resource.",
		},
		Return: {
			http.StatusBadRequest, "This link leads to another site",
			"After you sign in, the link would take you away from this gateway. Do not use it.",
		},
		Disabled: {
			http.StatusForbidden, "You have no access",
			"Your access is suspended, by your company's directory or by an administrator. If that is a mistake, ask your IT team.",
		},
		Busy: {http.StatusServiceUnavailable, "Too many users are signing in", "Try again in a few minutes."},
		BadValue: {
			http.StatusBadRequest, "This key cannot be used",
			"The key is empty, too long, or contains line breaks or control characters. Copy it again without any surrounding text.",
		},
		NoUpstream: {
			http.StatusNotFound, "There is nothing to connect",
			"This server does not exist, is not offered to you, or needs no personal account. Check the link. " +
				"An account that all callers share can be connected only by an administrator.",
		},
		badLink: {http.StatusBadRequest, "This link is not complete", "The link was cut off or altered. Ask your agent for a new one."},
		deadLink: {
			http.StatusGone, "This link is no longer valid",
			"The agent's token has expired, was revoked, or does not exist. Ask your agent for a new link.",
		},
		expiredLink: {http.StatusGone, "This link has expired", "Ask your agent for a new link, or choose Connect in your app again."},
		tokenWithoutUser: {
			http.StatusForbidden, "This agent does not act for a user",
			"The agent's token has no user, so it cannot use your account. Ask an administrator to issue a token for you.",
		},
		upstreamNotAllowed: {
			http.StatusForbidden, "This agent may not use the server",
			"The agent's token is limited to other servers. Ask an administrator for a token that includes this one.",
		},
		otherUser: {
			http.StatusForbidden, "This link is for somebody else",
			"The agent acts for a different user than the one who is signed in here. Nothing was connected.",
		},
		signedOut: {
			http.StatusForbidden, "You are no longer signed in",
			"You signed out, or your session expired. Nothing was connected. Sign in and try again.",
		},
		badForm: {
			http.StatusForbidden, "This form is no longer valid",
			"The form belongs to an earlier session, or came from another site. Nothing was changed. Go back, reload the page and try again.",
		},
	}[o]
	return e, ok
}

// message is the template data of message.html.
type message struct {
	Text string
	// Again is the path that restarts the flow, or empty.
	Again string
	// Other is the path for signing in as a different user, or empty if that would not help.
	Other string
	// Reload is the path of this page if reloading may help, or empty.
	Reload string
	Back   wayBack
}

// Interrupted shows the error page for a request that could not reach the leader, or lost it midway. A form may have taken effect.
func (c *Handler) Interrupted(w http.ResponseWriter, r *http.Request) {
	m := message{
		Text:   "The gateway is recovering from a fault. Reload this page in a moment. If the problem persists, tell your IT team.",
		Reload: r.URL.RequestURI(),
	}
	if r.Method != http.MethodGet {
		m = message{Text: "The gateway had a fault during your request, which may have succeeded. Check before you try again."}
	}
	setSecurityHeaders(w.Header(), r.URL.Path) // the node calls this handler directly, bypassing ServeHTTP, which normally sets them
	w.Header().Set("Retry-After", "2")
	c.show(w, r, http.StatusServiceUnavailable, "message", "The gateway is temporarily unavailable", m)
}

// outcomeOf maps an error to its outcome. It returns "" for an unexpected error.
func outcomeOf(err error) Outcome {
	var known interface{ Outcome() string }
	if errors.As(err, &known) {
		return Outcome(known.Outcome())
	}
	for _, of := range []struct {
		err  error
		page Outcome
	}{
		{credential.ErrValue, BadValue},
		{credential.ErrNotConnectable, NoUpstream},
		{credential.ErrNoPublicURL, NoPublicURL},
		{credential.ErrDeclined, Refused},
		{credential.ErrIssuer, WrongIssuer},
		{credential.ErrCode, CodeRefused},
		{credential.ErrChanged, Changed},
		{credential.ErrServer, Server},
	} {
		if errors.Is(err, of.err) {
			return of.page
		}
	}
	return ""
}

// fail logs an error and shows its page. again is the path at which the user can retry, or empty.
func (c *Handler) fail(w http.ResponseWriter, r *http.Request, err error, again string) {
	c.showFailure(w, r, err, again, wayBack{})
}

func (c *Handler) showFailure(w http.ResponseWriter, r *http.Request, err error, again string, back wayBack) {
	kind := outcomeOf(err)
	e, ok := explain(kind)
	if !ok {
		c.log.Warn("a request for a user page failed", "path", r.URL.Path, "error", err)
		if errors.Is(err, cluster.ErrNotLeader) && again == "" {
			c.Interrupted(w, r)
			return
		}
		text := "The gateway had a fault. Try again in a moment. " +
			"If the problem persists, tell your IT team."
		m := message{Text: text, Again: again, Back: back}
		c.show(w, r, http.StatusServiceUnavailable, "message", "The gateway is temporarily unavailable", m)
		return
	}
	level := slog.LevelInfo
	if e.status >= http.StatusInternalServerError { // an operator has to act
		level = slog.LevelWarn
	}
	c.log.Log(r.Context(), level, "a sign-in or account connection failed", "outcome", string(kind), "error", err)
	m := message{Text: e.text, Again: again, Back: back}
	if kind == expiredLink {
		m.Again = ""
	}
	if kind == otherUser || kind == signedOut {
		m.Again, m.Other = "", PathLogin+"?as=other&return="+escape(again)
	}
	c.show(w, r, e.status, "message", e.title, m)
}
