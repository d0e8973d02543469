package cli

import (
	"os"
	"strings"

	"github.com/spf13/cobra"

	"github.com/sallyport-gateway/sallyport/cmd/sallyport/cli/profile"
)

func (a *app) profiles() *cobra.Command {
	list := &cobra.Command{
		Use:   "list",
		Short: "List the gateways for which tokens or certificates are stored",
		Args:  noArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			p, err := profile.Load()
			if err != nil {
				return err
			}
			gateways, word := p.Gateways(), map[bool]string{true: "yes", false: "no"}
			return a.print(c, gateways, func(t *table) {
				t.row("ADDRESS", "CURRENT", "ADMIN TOKEN", "ENDPOINTS")
				for _, g := range gateways {
					t.row(g.Address, word[g.Current], word[g.AdminToken], strings.Join(g.Endpoints, ", "))
				}
			})
		},
	}
	use := &cobra.Command{
		Use:   "use URL",
		Short: "Choose the gateway that commands use by default",
		Args:  args(1, 1, "an address from `sallyport profile list`"),
		RunE: func(c *cobra.Command, given []string) error {
			p, err := profile.Load()
			if err != nil {
				return err
			}
			warnOfOverrides(c, "SALLYPORT_ADDR", "SALLYPORT_TOKEN")
			return p.Use(given[0])
		},
	}
	return a.group("profile", "Switch between gateways", list, use)
}

func warnOfOverrides(c *cobra.Command, variables ...string) {
	for _, name := range variables {
		if os.Getenv(name) != "" {
			note(c, "warning: %s overrides the profile: unset it", name)
		}
	}
}
