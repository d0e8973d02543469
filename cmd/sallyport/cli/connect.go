package cli

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/url"
	"strings"

	"github.com/spf13/cobra"

	"github.com/sallyport-gateway/sallyport/cmd/sallyport/bridge"
	"github.com/sallyport-gateway/sallyport/cmd/sallyport/cli/profile"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/mcp/clientsetup"
	"github.com/sallyport-gateway/sallyport/transport"
)

func (a *app) connect() *cobra.Command {
	as := connection{path: "/mcp"}
	var client string
	var save, signIn bool
	c := &cobra.Command{
		Use:   "connect [URL...]",
		Short: "Serve MCP on stdin and stdout, through a node",
		Long: `Serve MCP on stdin and stdout, through a node. Put this command in the configuration of an MCP client. One URL is
enough, such as https://127.0.0.1:8443/mcp/accounting.

The command discovers the other nodes, and remembers them in case the URL is down at the next start. It uses the nearest healthy
node, over HTTP/3, or HTTP/2 whenever UDP is blocked. If that node fails, another takes over the session within a second. If the
node or UDP just falls silent, calls to tools marked readOnlyHint or idempotentHint are retried after 3 seconds. Read-only requests
are retried too. Other tool calls fail after 15 seconds. They are not retried after any failure, because they may have run.

Without a token, you sign in with your browser if the gateway has an identity provider. The profile stores the sign-in.

--save stores the CA and the token in the profile and exits, so that the client's configuration needs neither. The profile holds
one token for each URL and agent. Without a token, --save signs you in. Add --sign-in to sign in even if an agent's token is
stored. Clients must then pass --agent to use that token.

Over SSH, run --save, open its link on your own machine, and sign in. The last page will not load: paste its address into the terminal.
The variable BROWSER names the program that opens links.

--print go, python or ts prints a starter program.`,
		Args: cobra.ArbitraryArgs,
		RunE: func(c *cobra.Command, urls []string) error {
			if len(urls) == 0 {
				urls = []string{""} // use the address from the environment or the profile
			}
			conflictsWithSignIn := client != "" || as.tokenFile != "" || as.agent != ""
			if signIn && (!save || conflictsWithSignIn) {
				return usagef("--sign-in needs --save, and cannot be combined with --token-file, --agent or --print")
			}
			if client != "" {
				return printSettings(c, client, urls, as.tokenFile)
			}
			if signIn {
				return switchToSignIn(c, urls)
			}
			if save {
				return a.saveAccess(c, urls, as)
			}
			return a.serveStdio(c, urls, as)
		},
	}
	c.Flags().StringVar(&as.tokenFile, "token-file", "", "file that holds the gateway token (default: SALLYPORT_TOKEN, or the profile's)")
	c.Flags().StringVar(&as.agent, "agent", "", "act as this agent, if the profile has several tokens for the URL")
	c.Flags().BoolVar(&save, "save", false, "store the address, CA and token in the profile, and exit")
	c.Flags().BoolVar(&signIn, "sign-in", false, "with --save, sign in instead of using a stored token")
	choiceFlag(c, &client, "print", "print the setup for an MCP client, and exit", clientsetup.Clients()...)
	return c
}

func (a *app) serveStdio(c *cobra.Command, urls []string, as connection) error {
	nodes, hangUp, err := findNodes(c, urls, as)
	defer hangUp()
	if err != nil {
		return reportStartupError(c, err)
	}
	err = bridge.Run(c.Context(), bridge.Config{
		Nodes: nodes, In: c.InOrStdin(), Out: c.OutOrStdout(),
		Logger: slog.New(slog.NewTextHandler(c.ErrOrStderr(), &slog.HandlerOptions{Level: slog.LevelWarn})),
	})
	if errors.Is(err, context.Canceled) {
		return nil // an interrupt is a normal way to stop
	}
	return err
}

// findNodes resolves the token, CA and transport for each URL. hangUp closes the connections and must be called even after an error.
func findNodes(c *cobra.Command, urls []string, as connection) (nodes []bridge.Node, hangUp func(), err error) {
	var networks []*transport.Client
	var user *signInClient // signs in once for all URLs
	hangUp = func() {
		user.finish()
		for _, network := range networks {
			_ = network.Close()
		}
	}
	dial := func(roots *x509.CertPool) *transport.Client {
		networks = append(networks, transport.NewClient(transport.ClientConfig{RootCAs: roots}))
		return networks[len(networks)-1]
	}
	for _, u := range urls {
		as := as
		as.addr = u
		access, err := as.resolveOptional(crypto.GatewayToken)
		if err != nil {
			return nil, hangUp, err
		}
		endpoint, err := endpoint(access.Address)
		if err != nil {
			return nil, hangUp, err
		}
		discovery, err := newDiscovery(access, dial)
		if err != nil {
			return nil, hangUp, err
		}
		network := dial(access.RootCAs)
		node := bridge.Node{URL: endpoint, Token: access.Token, Transport: network, Discovery: discovery}
		if access.Token.Empty() {
			if user == nil {
				if user, err = newSignInClient(c, access, network); err != nil {
					return nil, hangUp, err
				}
				user.start()
			}
			node.Login = user.accessToken
		}
		nodes = append(nodes, node)
	}
	return nodes, hangUp, nil
}

// endpoint checks that address is the URL of an MCP endpoint and returns it.
func endpoint(address string) (string, error) {
	u, err := url.Parse(address)
	if err != nil {
		return "", fmt.Errorf("read the address %s: %w", address, err)
	}
	if u.Path != "/mcp" && !strings.HasPrefix(u.Path, "/mcp/") {
		return "", usagef(
			"%s is not an MCP endpoint: give a server's URL, such as %s://%s/mcp/accounting, or /mcp for all servers",
			address, u.Scheme, u.Host,
		)
	}
	return u.String(), nil
}

// maxCAFile limits a PEM bundle, in bytes. It leaves room for a bundle that includes the system roots.
const maxCAFile = 1 << 20

// newDiscovery returns the settings for discovering the other nodes of the gateway at access. dial returns a transport that trusts roots.
func newDiscovery(access profile.Access, dial func(roots *x509.CertPool) *transport.Client) (*bridge.Discovery, error) {
	if access.CAFile == "" && !strings.HasPrefix(access.Origin, "https:") {
		return nil, nil // there is neither a CA nor a secure way to learn one
	}
	d := &bridge.Discovery{Transport: func(authority []byte) http.RoundTripper {
		// Behind a load balancer with a public certificate, the nodes themselves often have only certificates from the cluster's CA.
		roots := x509.NewCertPool()
		if access.RootCAs != nil {
			roots = access.RootCAs.Clone()
		} else if system, err := x509.SystemCertPool(); err == nil {
			roots = system
		}
		roots.AppendCertsFromPEM(authority)
		return dial(roots)
	}}
	if saved, err := profile.Load(); err == nil { // connect also works without a profile
		d.Cache = saved.NodeCache(access.Origin)
	}
	if access.CAFile != "" {
		var err error
		d.CA, err = readInput(access.CAFile, maxCAFile, nil)
		if err != nil {
			return nil, fmt.Errorf("read the CA certificate: %w", err)
		}
	}
	return d, nil
}
