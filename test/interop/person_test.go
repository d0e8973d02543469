//go:build interop

package interop

import (
	"context"
	"fmt"
	"html"
	"net/url"
	"regexp"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/cmd/sallyport/demo/idp"
)

// person is a user with a browser and an account at one of the identity providers.
type person struct {
	idp, subject string
	login        string // login is the name for signing in, if it differs from the subject.
	browser      *browser
}

func newPerson(t *testing.T, gateway *node, idp, subject string) *person {
	t.Helper()
	return &person{idp: idp, subject: subject, browser: newBrowser(t, gateway, gateway.url)}
}

// user returns the person's user id at the gateway.
func (p *person) user() string { return p.idp + "#" + p.subject }

// choices matches the links by which a user chooses an identity provider.
var choices = regexp.MustCompile(`href="(/login\?idp=(\w+)[^"]*)"`)

// open opens a page of the gateway in the person's browser, and signs in first if the gateway requires it.
func (p *person) open(ctx context.Context, address string) (*page, error) {
	at, err := p.browser.open(ctx, address)
	if err != nil {
		return nil, err
	}
	for _, choice := range choices.FindAllStringSubmatch(at.body, -1) {
		if choice[2] != p.idp || at.at.Path != "/login" {
			continue
		}
		to, err := at.at.Parse(html.UnescapeString(choice[1]))
		if err != nil {
			return nil, err
		}
		if at, err = p.browser.open(ctx, to.String()); err != nil {
			return nil, err
		}
		break
	}
	if at.at.Path == giteaLoginPath {
		return p.agreeAtGitea(ctx, at)
	}
	// The demo's built-in identity provider has no password form. It shows this form, on which the user picks a person.
	if f, err := at.form("/oauth/choose"); err == nil {
		return p.browser.send(ctx, at, f, url.Values{"person": {p.subject}})
	}
	return p.browser.agree(ctx, at, p.subject)
}

// letIn opens an OAuth authorization URL and approves the client. It returns the client's redirect URL, without opening it.
func (p *person) letIn(ctx context.Context, address string) (back string, err error) {
	at, err := p.open(ctx, address)
	if err != nil {
		return "", err
	}
	f, err := at.form("/oauth/authorize")
	if err != nil {
		return "", err
	}
	if at, err = p.browser.send(ctx, at, f, url.Values{"do": {"approve"}}); err != nil {
		return "", err
	}
	if at.next == "" {
		return "", fmt.Errorf("the consent leads nowhere: %s", at)
	}
	return at.next, nil
}

// send opens an OAuth authorization URL in the person's browser, gives consent, and follows the redirect to the OAuth client's callback.
func (p *person) send(ctx context.Context, address string) error {
	back, err := p.letIn(ctx, address)
	if err != nil {
		return err
	}
	_, err = p.browser.open(ctx, back)
	return err
}

// enter submits the person's API key on the connect page at address.
func (p *person) enter(ctx context.Context, address, key string) error {
	at, err := p.open(ctx, address)
	if err != nil {
		return err
	}
	f, err := at.form("/connect/")
	if err != nil {
		return err
	}
	if at, err = p.browser.send(ctx, at, f, url.Values{"do": {"enter"}, "value": {key}}); err != nil {
		return err
	}
	if !strings.Contains(at.body, "is connected</h1>") {
		return fmt.Errorf("the key was not taken: %s", at)
	}
	return nil
}

// startEmbedded starts the demo's embedded identity provider, with one user who may sign in to the gateway.
func startEmbedded(t *testing.T, gateway *node, subject string) *idp.Provider {
	t.Helper()
	p, err := idp.Start(context.WithoutCancel(t.Context()), idp.Config{
		Clients: []idp.Client{{ID: "sallyport"}}, People: []idp.Person{{Subject: subject, Name: "Another " + subject}},
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(p.Close)
	p.AllowRedirect("sallyport", gateway.url+"/callback")
	return p
}
