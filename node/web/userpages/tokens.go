package userpages

import (
	"cmp"
	"crypto/rand"
	"errors"
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/timetext"
	"github.com/sallyport-gateway/sallyport/node/identity/admins"
	"github.com/sallyport-gateway/sallyport/node/web/once"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// PathTokens is the page on which users create gateway tokens for themselves. ?agent= chooses among several agents that offer that.
const PathTokens = "/tokens"

const (
	day                  = 24 * time.Hour
	defaultTokenLifetime = 30 * day
)

// tokenName matches the names that operators can give tokens too.
var tokenName = regexp.MustCompile(`^[A-Za-z0-9@._ -]{1,63}$`)

// tokenOffer is an agent of which the signed-in user may create tokens.
type tokenOffer struct {
	Agent string
	// Servers are the upstreams that policies could allow both the agent and the user.
	Servers []string
	longest time.Duration
}

// Path returns the path of the offer's form.
func (o tokenOffer) Path() string { return PathTokens + "?agent=" + escape(o.Agent) }

// Lifetimes returns the lifetimes among which the user chooses.
func (o tokenOffer) Lifetimes() (choices []time.Duration) {
	for _, lifetime := range []time.Duration{time.Hour, day, 7 * day, defaultTokenLifetime, 90 * day} {
		if lifetime < o.longest {
			choices = append(choices, lifetime)
		}
	}
	return append(choices, o.longest)
}

func (c *Handler) tokenOffers(v *viewer) (offers []tokenOffer) {
	view := c.store.Read()
	for agent := range view.SelfServiceAgents() {
		offer := tokenOffer{Agent: agent.Name, longest: time.Duration(agent.SelfServiceMillis) * time.Millisecond}
		usable := c.access.Usable(v.user.ID, agent.Name)
		for u := range view.Upstreams() {
			if usable(u.Name) {
				offer.Servers = append(offer.Servers, u.Name)
			}
		}
		if len(offer.Servers) > 0 {
			offers = append(offers, offer)
		}
	}
	return offers
}

// tokenForm is the template data of token_form.html.
type tokenForm struct {
	tokenOffer
	Viewer *viewer
	// Name, Lifetime and Only are what the user has entered, and Problem says what they must correct.
	Name     string
	Lifetime time.Duration
	Only     []string
	Problem  string
	// Replaces is the id of a token that the form has already created, and that is to end.
	Replaces string
}

// IsChosen reports whether the user has selected a server.
func (f *tokenForm) IsChosen(server string) bool { return slices.Contains(f.Only, server) }

// InWords formats a lifetime, such as "30 days", in the largest unit that divides it.
func (*tokenForm) InWords(lifetime time.Duration) string {
	for _, unit := range []struct {
		name   string
		length time.Duration
	}{{"day", day}, {"hour", time.Hour}, {"minute", time.Minute}} {
		if lifetime == unit.length {
			return "1 " + unit.name
		}
		if lifetime%unit.length == 0 {
			return fmt.Sprintf("%d %ss", lifetime/unit.length, unit.name)
		}
	}
	return lifetime.String()
}

// read takes the entries from a submitted form, and sets Problem unless the offer covers them.
func (f *tokenForm) read(r *http.Request) {
	f.Name = strings.TrimSpace(r.PostForm.Get("name"))
	f.Replaces = r.PostForm.Get("replaces")
	f.Only = slices.Compact(slices.Sorted(slices.Values(r.PostForm["server"])))
	lifetime, err := timetext.Duration(r.PostForm.Get("lifetime"))
	f.Lifetime = lifetime
	switch {
	case !tokenName.MatchString(f.Name):
		f.Problem = "Enter a name of up to 63 characters. Use the letters A to Z, digits, spaces and @ . _ -"
	case err != nil || !slices.Contains(f.Lifetimes(), f.Lifetime):
		f.Problem = "That lifetime is not offered. Choose one from the list."
	case slices.ContainsFunc(f.Only, func(name string) bool { return !slices.Contains(f.Servers, name) }):
		f.Problem = "One of those servers is not offered. Choose the servers again."
	}
}

// openTokenForm checks that the browser may create a token. If it returns nil, it has written the response. The sign-in must be recent,
// because a stolen cookie could otherwise be turned into a token that lasts much longer.
func (c *Handler) openTokenForm(w http.ResponseWriter, r *http.Request) *tokenForm {
	asked := tokenOffer{Agent: r.URL.Query().Get("agent")}
	v := c.viewerOf(r)
	if v == nil || !admins.IsRecentSession(c.store.Read(), v.session, c.now()) {
		if r.Method == http.MethodPost {
			const text = "Creating a token needs a sign-in from the last few minutes. No token was created."
			c.show(w, r, http.StatusForbidden, "message", "Sign in again", message{Text: text, Again: asked.Path()})
		} else {
			http.Redirect(w, r, PathLogin+"?return="+escape(asked.Path()), http.StatusSeeOther)
		}
		return nil
	}
	for _, offer := range c.tokenOffers(v) {
		if asked.Agent == "" || asked.Agent == offer.Agent {
			return &tokenForm{tokenOffer: offer, Viewer: v, Lifetime: min(offer.longest, defaultTokenLifetime)}
		}
	}
	const text = "Your company does not offer you this kind of token, or it would reach none of your servers. Ask your IT team."
	c.show(w, r, http.StatusForbidden, "message", "You cannot create this token", message{Text: text})
	return nil
}

func (c *Handler) showTokenForm(w http.ResponseWriter, r *http.Request) {
	if f := c.openTokenForm(w, r); f != nil {
		c.show(w, r, http.StatusOK, "token_form", "Create a token", f)
	}
}

func (c *Handler) handleTokenForm(w http.ResponseWriter, r *http.Request) {
	f := c.openTokenForm(w, r)
	if f == nil {
		return
	}
	if !c.checkForm(w, r, f.Viewer) {
		c.fail(w, r, &Error{Kind: badForm, Err: errForm}, f.Path())
		return
	}
	f.read(r)
	issue := func(r *http.Request) *once.Outcome { return c.issueToken(w, r, f) }
	c.actOnce(w, r, f.Viewer, f.Path(), issue, func(earlier once.Outcome) {
		f.Name, f.Replaces = earlier.Text, earlier.TokenID
		c.show(w, r, http.StatusConflict, "token_before", alreadySent, f)
	})
}

// issueToken answers the form. The outcome's text is the token's name. A failure with an unknown result has no outcome, because the name
// keeps a second submission from creating another token.
func (c *Handler) issueToken(w http.ResponseWriter, r *http.Request, f *tokenForm) *once.Outcome {
	if f.Problem != "" {
		c.show(w, r, http.StatusUnprocessableEntity, "token_form", "Create a token", f)
		return nil
	}
	if ActsFor(c.store.Read(), f.Replaces, f.Viewer.user.ID) {
		if err := c.access.End(r.Context(), f.Viewer.user.ID, f.Replaces); err != nil {
			c.fail(w, r, err, f.Path())
			return nil
		}
	}
	created, err := c.createToken(r, f)
	if err == nil {
		c.show(w, r, http.StatusOK, "token", "Your new token", created)
		return &once.Outcome{Text: f.Name, TokenID: created.id}
	}
	f.Problem = explainTokenRefusal(err)
	if f.Problem == "" {
		c.fail(w, r, err, f.Path())
		return nil
	}
	c.show(w, r, http.StatusConflict, "token_form", "Create a token", f)
	return nil
}

// explainTokenRefusal returns the user's text for an error of raftfsm.PutGatewayToken, or "" for a fault of the gateway.
func explainTokenRefusal(err error) string {
	switch {
	case errors.Is(err, raftfsm.ErrExists):
		return "You already have a token with this name, and it cannot be shown again. " +
			"Choose another name, or first end that token on Your connections."
	case errors.Is(err, raftfsm.ErrConflict):
		return fmt.Sprintf("You already have %d tokens. First end one of them on Your connections.", raftfsm.MaxSelfIssuedTokens)
	case errors.Is(err, raftfsm.ErrRevoked), errors.Is(err, raftfsm.ErrInvalid), errors.Is(err, raftfsm.ErrNotFound):
		return "Your access or the settings have just changed, so no token was created. Try again."
	}
	return ""
}

// createdToken is the template data of token.html.
type createdToken struct {
	Name, Text, Expires string
	// URL is the MCP endpoint.
	URL string
	// AuthorityFile is empty if programs trust the gateway without a file.
	AuthorityFile string

	id string
}

func (c *Handler) createToken(r *http.Request, f *tokenForm) (*createdToken, error) {
	text, hash, err := crypto.NewToken(crypto.GatewayToken)
	if err != nil {
		return nil, err
	}
	now := c.now()
	token := raftfsm.GatewayToken{
		ID: "gt-" + strings.ToLower(rand.Text()[:16]), Hash: hash, Agent: f.Agent, User: f.Viewer.user.ID, Name: f.Name, Upstreams: f.Only,
		ExpireTime: now.Add(f.Lifetime).UnixMilli(),
	}
	command := &raftfsm.PutGatewayToken{Time: now.UnixMilli(), Token: token, BrowserSession: f.Viewer.session.ID}
	if err := c.access.IssueToken(r.Context(), command); err != nil {
		return nil, err
	}
	created := &createdToken{Name: f.Name, Text: text.ExposeString(), Expires: formatTime(token.ExpireTime), id: token.ID}
	if s, ok := c.store.Read().Settings(); ok {
		created.URL = cmp.Or(s.MCPURL, s.PublicURL) + "/mcp"
	}
	if c.usesClusterCA {
		created.AuthorityFile = authorityFile
	}
	return created, nil
}
