package manifest

import (
	"net/mail"
	"net/url"
	"strings"
	"unicode"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// Listing is an upstream's entry in the catalogue.
type Listing struct {
	// Summary says what the server is for, in one line of plain text.
	Summary string `json:"summary" maxLength:"300"`
	// Owner says who runs the server. The default is the Team that owns the server.
	Owner string `json:"owner,omitempty" maxLength:"100"`
	// Request is where users ask for access: an https URL, or mailto with one address.
	Request string `json:"request,omitempty" maxLength:"2048"`
	// Title is the name under which users know the server. The default is the server's name.
	Title string `json:"title,omitempty" maxLength:"60"`
}

func (l *Listing) validate(p *Problems) {
	if l == nil {
		return
	}
	const at = "/spec/listing/"
	if strings.TrimSpace(l.Summary) == "" {
		p.add(at+"summary", "is missing: say what the server is for, or remove listing")
	}
	for _, field := range [][2]string{{"summary", l.Summary}, {"owner", l.Owner}, {"title", l.Title}} {
		if strings.ContainsFunc(strings.TrimSpace(field[1]), func(c rune) bool { return unicode.In(c, unicode.Cc, unicode.Bidi_Control) }) {
			p.add(at+field[0], "contains line breaks or control characters: write one line of plain text")
		}
	}
	if l.Request != "" && !isRequestLink(l.Request) {
		p.add(at+"request", "is not a link such as https://access.example/ledger or mailto:it@corp.example: "+
			"use https without a user name, or mailto with one address, and percent-encode spaces and letters outside ASCII")
	}
}

// isRequestLink refuses links whose destination a browser could read differently than the catalogue, which shows it beside the link.
func isRequestLink(link string) bool {
	u, err := url.Parse(link)
	if err != nil || strings.ContainsFunc(link, func(c rune) bool { return c <= ' ' || c > '~' || strings.ContainsRune(`"<>\`, c) }) {
		return false
	}
	if u.Scheme == "mailto" {
		to, err := mail.ParseAddress(u.Opaque)
		return err == nil && to.Address == u.Opaque && !strings.Contains(u.Opaque, "%")
	}
	return u.Scheme == "https" && u.Hostname() != "" && u.User == nil
}

func (l *Listing) record() raftfsm.Listing {
	if l == nil {
		return raftfsm.Listing{}
	}
	return raftfsm.Listing(*l)
}

func listingOf(r *raftfsm.Upstream) *Listing {
	if !r.IsListed() {
		return nil
	}
	return new(Listing(r.Listing))
}
