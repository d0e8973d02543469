package cli

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/sallyport-gateway/sallyport/cmd/sallyport/cli/profile"
	"github.com/sallyport-gateway/sallyport/cmd/sallyport/cli/signin"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/transport"
)

// saveAccess implements connect --save: it verifies the token and stores it in the profile with the address and the CA.
func (a *app) saveAccess(c *cobra.Command, urls []string, as connection) error {
	p, err := profile.Load()
	if err != nil {
		return err
	}
	paste := newPaste(c)
	for _, u := range urls {
		// Resolve without the --agent flag, which would select a stored token instead of the new token to save.
		access, err := (&connection{addr: u, tokenFile: as.tokenFile}).resolveOptional(crypto.GatewayToken)
		if err != nil {
			return err
		}
		if access.Token.Empty() {
			if err := saveSignIn(c, &p, access, paste); err != nil {
				return err
			}
			continue
		}
		caller, err := verifyToken(c.Context(), access)
		switch {
		case err != nil:
			return err
		case caller.Agent == "":
			caller.Agent = as.agent
		case as.agent != "" && as.agent != caller.Agent:
			return fmt.Errorf("the token belongs to agent %s, not to %s, and was not saved", caller.Agent, as.agent)
		}
		if err := saveToken(c, &p, access, caller.Agent, os.Getenv("SALLYPORT_CACERT")); err != nil {
			return err
		}
		name, single := strings.CutPrefix(endpointPath(access.Address), "/mcp/")
		if single && !strings.HasPrefix(name, "sets/") && caller.Upstreams != nil && !slices.Contains(caller.Upstreams, name) {
			note(c, "warning: agent %s is not yet allowed to use %s, or there is no such server", caller.Agent, name)
		}
	}
	return nil
}

// switchToSignIn implements connect --save --sign-in. A stored token stays in use unless the sign-in succeeds.
func switchToSignIn(c *cobra.Command, urls []string) error {
	p, err := profile.Load()
	if err != nil {
		return err
	}
	paste := newPaste(c)
	for _, u := range urls {
		access, err := p.Locate(u)
		if err != nil {
			return err
		}
		if err := saveSignIn(c, &p, access, paste); err != nil {
			return err
		}
		if err := p.PreferSignIn(access.Address); err != nil {
			return err
		}
	}
	if os.Getenv("SALLYPORT_TOKEN") != "" {
		note(c, "warning: SALLYPORT_TOKEN is set, and is used instead of the sign-in until you unset it")
	}
	return nil
}

func newPaste(c *cobra.Command) *signin.Paste {
	return signin.NewPaste(c.InOrStdin(), func(format string, args ...any) { note(c, format, args...) })
}

// saveSignIn signs the user in and stores the session.
func saveSignIn(c *cobra.Command, p *profile.Profile, access profile.Access, paste *signin.Paste) error {
	if _, err := endpoint(access.Address); err != nil {
		return err
	}
	network := transport.NewClient(transport.ClientConfig{RootCAs: access.RootCAs})
	defer network.Close()
	user, err := newSignInClient(c, access, network)
	if err != nil {
		return err
	}
	user.paste = paste
	if err := saveNode(c, p, access, os.Getenv("SALLYPORT_CACERT")); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeoutCause(c.Context(), signInTimeout,
		fmt.Errorf("the sign-in was not completed within %s: run the command again", signInTimeout))
	defer cancel()
	if _, err := user.obtainSession(ctx, crypto.Secret{}); err != nil {
		return err
	}
	note(c, "signed in for %s", access.Address)
	return nil
}

// saveNode stores a node's address and CA in the profile, and makes that node the default.
func saveNode(c *cobra.Command, p *profile.Profile, access profile.Access, caFile string) error {
	for _, g := range p.Gateways() {
		if g.Current && g.Address != access.Origin {
			note(c, "commands now go to %s; `sallyport profile use %s` switches back", access.Origin, g.Address)
		}
	}
	if err := p.SaveAddr(access.Origin); err != nil || caFile == "" {
		return err
	}
	pem, err := readSmallFile(caFile)
	if err != nil {
		return fmt.Errorf("read the CA certificate: %w", err)
	}
	return p.SaveCA(access.Origin, pem)
}

// saveToken stores the node's address and CA, and the token for the URL in access, in the profile. agent is empty if the token's agent is
// unknown.
func saveToken(c *cobra.Command, p *profile.Profile, access profile.Access, agent, caFile string) error {
	if err := saveNode(c, p, access, caFile); err != nil {
		return err
	}
	other := otherAgent(c.Context(), p, access, agent)
	where, err := p.SaveToken(access.Address, agent, access.Token, other == "")
	if err != nil {
		return err
	}
	note(c, "stored the token for %s in %s", access.Address, where)
	if other != "" {
		note(c, "clients still act as agent %s at this URL; to act as %s, run: sallyport connect --agent %s %s",
			other, agent, agent, access.Address)
	}
	return nil
}

// otherAgent returns the agent whose saved token is the default for this URL, if that is not agent and the token is still valid. Otherwise
// it returns "".
func otherAgent(ctx context.Context, p *profile.Profile, access profile.Access, agent string) string {
	token, other, err := p.StoredToken(access.Address)
	if err != nil || token.Empty() || agent == "" || other == agent {
		return ""
	}
	access.Token = token
	caller, err := callerOf(ctx, access)
	switch {
	case isRefused(err):
		return ""
	case err == nil && other == "":
		other = caller.Agent
	}
	if other == agent {
		return ""
	}
	return other
}
