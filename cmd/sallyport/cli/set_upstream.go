package cli

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/sallyport-gateway/sallyport/api/client"
	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/crypto"
)

// discoverGrant asks a new upstream what credential it needs.
func (e *fieldEdit) discoverGrant(ctx context.Context, c *cobra.Command, node *client.Client, u *manifest.Upstream) error {
	const notAsked = "note: the server was not asked what credential it needs, because %s"
	if obstacle := client.DiscoveryObstacle(u); obstacle != "" {
		note(c, notAsked, obstacle)
		return nil
	}
	found, err := node.Discover(ctx, wire.DiscoveryRequest{URL: u.Spec.URL, Insecure: u.Spec.Insecure, Regions: u.Spec.Regions})
	if obstacle := client.RegionObstacle(err); obstacle != "" {
		note(c, notAsked, obstacle)
		return nil
	}
	if refusal, ok := errors.AsType[*wire.Error](err); ok && len(refusal.Details) > 0 {
		return err // the details name the fields to correct, and the server was not asked
	}
	if err != nil {
		return fmt.Errorf("cannot ask the server what credential it needs (credential.grant=none skips this): %w", err)
	}
	u.Spec.Credential.Grant = client.NeededGrant(found)
	switch u.Spec.Credential.Grant {
	case "static":
		return fmt.Errorf("the server wants a credential (HTTP %d), and no OAuth server was found: add --key with the header of its key, "+
			"such as --key Authorization, or give credential.grant and credential.issuer", found.Status)
	case "authorization_code":
		if !u.Spec.Credential.Shared {
			if !slices.ContainsFunc(e.assignments, func(a manifest.Assignment) bool { return a.Field.Path == "userData" }) {
				u.Spec.UserData = true
			}
			note(c, "the server uses OAuth at %s, so each user connects their own account, at /connect/%s of the gateway", found.Issuer, e.Name)
		}
		if !found.Registers && u.Spec.Credential.ClientID == "" {
			note(c, "note: the authorization server offers no registration: you may have to register a client, "+
				"and set credential.issuer and credential.clientID")
		}
	}
	return nil
}

// readKeys fills the named headers or parts of the URL with values from the terminal or from stdin.
func readKeys(c *cobra.Command, u *manifest.Upstream, names []string) error {
	keys, err := findKeys(u, names)
	if err != nil {
		return err
	}
	values, err := readKeyValues(c, keys)
	if err != nil {
		return err
	}
	for i, key := range keys {
		value := strings.TrimSpace(values[i])
		if value == "" {
			return fmt.Errorf("the value of the %s is empty: type it at the prompt, or pipe it to this command", key.Label())
		}
		*key.Secret = manifest.NewSecret(crypto.SecretString(value))
	}
	return nil
}

// addKeys adds the keys whose placeholders the URL has. It adds headers only to an upstream that has no keys, because otherwise a mistyped
// name would leave the old key in use.
func addKeys(u *manifest.Upstream, names []string) {
	credential := &u.Spec.Credential
	hasKeys := len(client.SharedKeys(u)) > 0
	if !hasKeys && (credential.Grant == "" || credential.Grant == "none") {
		credential.Grant = "static"
	}
	for _, name := range names {
		key := manifest.StaticHeader{Name: name, Value: manifest.StoredSecret()}
		if slices.Contains(u.Spec.UnfilledPlaceholders(), name) {
			credential.Path = append(credential.Path, key)
		} else if !hasKeys {
			credential.Headers = append(credential.Headers, key)
		}
	}
}

func findKeys(u *manifest.Upstream, names []string) (keys []client.SharedKey, err error) {
	addKeys(u, names)
	all := client.SharedKeys(u)
	var known []string
	for _, key := range all {
		known = append(known, key.SentAs)
	}
	for _, name := range names {
		i := slices.IndexFunc(known, func(other string) bool { return strings.EqualFold(other, name) })
		if i < 0 { // the name is not repeated, because it may be the key itself
			return nil, fmt.Errorf("%s has no such key: give --key %s, or add a header with credential.headers+='{name: HEADER}'",
				reference(u), strings.Join(known, " or "))
		}
		if ref := all[i].Secret.Ref(); ref != nil {
			return nil, fmt.Errorf("the %s comes from Vault: replace it there, in the key %s of %s", all[i].Label(), ref.Key, ref.Path)
		}
		keys = append(keys, all[i])
	}
	return keys, nil
}

func readKeyValues(c *cobra.Command, keys []client.SharedKey) (values []string, err error) {
	if _, canAsk := terminal(c); !canAsk {
		text, err := readInput("-", manifest.MaxBytes, c.InOrStdin())
		values = strings.Split(strings.TrimSpace(string(text)), "\n")
		if err == nil && len(values) != len(keys) {
			err = errors.New("stdin must have one line for each --key")
		}
		return values, err
	}
	for _, key := range keys {
		question := "Value of the " + key.Label()
		if key.Place == manifest.PlaceHeader {
			question += ", with any scheme such as Bearer"
		}
		value, err := askSecret(c, question)
		if err != nil {
			return nil, err
		}
		values = append(values, value.ExposeString())
	}
	return values, nil
}
