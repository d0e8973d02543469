package login

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/sallyport-gateway/sallyport/crypto"
)

// ticket is the state of a sign-in in progress. It is stored in sealed cookies and not in Raft, because anyone who can reach the gateway
// can start any number of sign-ins.
type ticket struct {
	IdP         string `json:"idp"`
	Issuer      string `json:"issuer"`
	IssuerSent  bool   `json:"issuerSent"`
	ClientID    string `json:"clientID"`
	RedirectURI string `json:"redirectURI"`
	Return      string `json:"return"`   // the page to show after the sign-in
	Verifier    string `json:"verifier"` // the PKCE code verifier (RFC 7636)
	Nonce       string `json:"nonce"`
	ExpireTime  int64  `json:"expireTime"` // Unix milliseconds
	// AddsOffline is set if the request asks for offline access by default. Prompt and Claims are then as given to Begin, for a second try.
	AddsOffline bool   `json:"addsOffline,omitempty"`
	Prompt      string `json:"prompt,omitempty"`
	Claims      string `json:"claims,omitempty"`
}

const (
	// ticketCookie starts the name of each cookie that holds a sign-in in progress. Then follow part of the hashed state parameter, to keep
	// tabs apart, and a part number, because one sign-in may need several cookies.
	ticketCookie = "__Host-sallyport-signin-"
	ticketKind   = "sign-in"
	// maxCookieBytes keeps a cookie and its name below the 4096 bytes that browsers accept (RFC 6265 section 6.1).
	maxCookieBytes = 3800
	// maxCookieHeaderBytes bounds the Cookie header that a browser sends after a sign-in has begun. Abandoned sign-ins leave cookies behind,
	// and nginx rejects a header line above 8 KiB by default. The rest is room for the cookies that the sign-in sets when it ends.
	maxCookieHeaderBytes = 7 << 10
)

// setTicket stores a sign-in in progress in encrypted cookies. They are bound to the state parameter, so only its callback can decrypt
// them.
func (l *Login) setTicket(w http.ResponseWriter, r *http.Request, state string, t *ticket) error {
	text, err := json.Marshal(t)
	if err != nil {
		return fmt.Errorf("encode the sign-in cookie: %w", err)
	}
	sealed, err := l.control.Seal(crypto.NewSecret(text), crypto.Binding{Kind: ticketKind, ID: stateID(state)})
	if err != nil {
		return err
	}
	value := base64.RawURLEncoding.EncodeToString(sealed)
	evictTickets(w, r, len(ticketCookieName(state, 0))+len(value))
	for part := 0; value != ""; part++ {
		n := min(len(value), maxCookieBytes)
		http.SetCookie(w, newCookie(ticketCookieName(state, part), value[:n], flowLifetime))
		value = value[n:]
	}
	return nil
}

func ticketCookieName(state string, part int) string {
	return ticketCookie + stateID(state)[:16] + "-" + strconv.Itoa(part)
}

// evictTickets drops the oldest sign-ins in progress until the browser's cookies have room for needed more bytes. Browsers list cookies
// in the order of their creation (RFC 6265 section 5.4).
func evictTickets(w http.ResponseWriter, r *http.Request, needed int) {
	cookies := r.Cookies()
	size := func(c *http.Cookie) int { return len(c.Name) + len("=") + len(c.Value) + len("; ") }
	for _, c := range cookies {
		needed += size(c)
	}
	evicted := "" // the name of the last evicted ticket without its part number
	for _, c := range cookies {
		if !strings.HasPrefix(c.Name, ticketCookie) || c.Value == "" {
			continue
		}
		if ticket := strings.TrimRight(c.Name, "0123456789"); needed > maxCookieHeaderBytes || ticket == evicted {
			// Empty the cookie instead of deleting it, because curl 7 restores a deleted cookie from its jar file.
			http.SetCookie(w, newCookie(c.Name, "", 5*time.Second))
			needed -= len(c.Value)
			evicted = ticket
		}
	}
}

// Expects reports whether an OAuth callback belongs to a sign-in that this browser has started. Take handles all other callbacks.
func (l *Login) Expects(r *http.Request) bool {
	_, err := r.Cookie(ticketCookieName(r.URL.Query().Get("state"), 0))
	return err == nil
}

// takeTicket decrypts the sign-in in progress that belongs to a state parameter, and deletes its cookies.
func (l *Login) takeTicket(w http.ResponseWriter, r *http.Request, state string) (*ticket, error) {
	value := ""
	for part := 0; ; part++ {
		c, err := r.Cookie(ticketCookieName(state, part))
		if err != nil {
			break
		}
		value += c.Value
		http.SetCookie(w, newCookie(c.Name, "", -1))
	}
	sealed, err := base64.RawURLEncoding.DecodeString(value)
	if err != nil {
		return nil, failed(OutcomeMalformed, "the sign-in cookie is not valid base64")
	}
	// This also fails if the sealing key has been retired, but a key rotation takes longer than a sign-in.
	text, err := l.control.Open(sealed, crypto.Binding{Kind: ticketKind, ID: stateID(state)})
	if err != nil {
		return nil, failed(OutcomeUnknown, "open the sign-in cookie: %w", err)
	}
	t := new(ticket)
	if err := json.Unmarshal(text.Expose(), t); err != nil {
		return nil, fmt.Errorf("decode the sign-in cookie: %w", err)
	}
	if l.now().After(time.UnixMilli(t.ExpireTime)) {
		return t, failed(OutcomeExpired, "the sign-in at %q has expired", t.Issuer)
	}
	return t, nil
}
