package adminconsole

import (
	"cmp"
	"fmt"
	"net/netip"
	"net/url"
	"regexp"
	"slices"
	"strings"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/node/api/client"
	"github.com/sallyport-gateway/sallyport/node/api/manifest"
	"github.com/sallyport-gateway/sallyport/node/api/wire"
)

var notInName = regexp.MustCompile(`[^A-Za-z0-9]+`)

// discover probes a URL, and shows its name, its tools, the credential that it needs, and the form to add it as an upstream.
func discover(q *request) error {
	if isCommand(q.Value("url")) {
		return stdioPage(q)
	}
	probe := wire.DiscoveryRequest{URL: q.Value("url"), Insecure: q.Value("insecure") != "", Regions: q.words("regions")}
	switch q.Value("grant") {
	case "static":
		probe.Header, probe.Secret = q.Value("header"), q.secret("value")
	case "client_credentials":
		probe.ClientID = q.Value("client")
		probe.Secret = q.secret("secret")
		probe.Scopes = q.words("scopes")
	}
	if probe.Header+probe.ClientID == "" || !probe.Secret.Given() {
		probe = wire.DiscoveryRequest{URL: probe.URL, Insecure: probe.Insecure, Regions: probe.Regions}
	}
	found, err := q.api.Discover(q.ctx, probe)
	if err != nil {
		return err
	}
	grant := string(client.NeededGrant(found))
	return q.render("discovered", "Add a server", data{
		"Found": found, "Grant": cmp.Or(q.Value("grant"), grant), "Name": suggestName(found.Name, probe.URL), "HasSecret": probe.Secret.Given(),
	})
}

// suggestName derives an upstream's name from the one that it reports, or else from its URL. It returns "" if neither has a telling word.
func suggestName(reported, address string) string {
	const maxName = 31
	candidates := []string{reported}
	if u, err := url.Parse(address); err == nil {
		labels := strings.Split(u.Hostname(), ".")
		if _, err := netip.ParseAddr(u.Hostname()); err != nil {
			candidates = append(candidates, labels[:max(1, len(labels)-1)]...)
		}
		candidates = append(candidates, strings.Split(u.Path, "/")...)
	}
	for _, candidate := range candidates {
		words := slices.DeleteFunc(notInName.Split(strings.ToLower(candidate), -1), func(word string) bool {
			return slices.Contains([]string{"", "mcp", "server", "servers", "api", "www", "sse", "v1", "localhost"}, word)
		})
		if name := strings.TrimLeft(strings.Join(words, "-"), "0123456789-"); name != "" {
			return strings.TrimRight(name[:min(len(name), maxName)], "-")
		}
	}
	return ""
}

func (q *request) secret(name string) manifest.Secret {
	return manifest.NewSecret(crypto.SecretString(q.Value(name)))
}

func addUpstream(q *request) error {
	u := &manifest.Upstream{Envelope: envelope(manifest.KindUpstream, q.Value("name")), Spec: manifest.UpstreamSpec{URL: q.Value("url")}}
	u.Spec.Insecure = q.Value("insecure") != ""
	u.Spec.Regions = q.words("regions")
	c := &u.Spec.Credential
	switch q.Value("grant") {
	case "static":
		c.Grant, c.Header = "static", manifest.StaticHeader{Name: q.Value("header"), Value: q.secret("value")}
	case "client_credentials":
		c.Grant = "client_credentials"
	case "authorization_code":
		c.Grant, u.Spec.UserData = "authorization_code", true
	case "shared":
		c.Grant, c.Shared = "authorization_code", true
	}
	if c.Grant != "" && c.Grant != "static" {
		c.ClientID = q.Value("client")
		c.ClientSecret = q.secret("secret")
		c.Scopes = q.words("scopes")
	}
	name := u.Metadata.Name
	return q.propose(proposal{
		Resource: u, IsDirect: true, Title: "Add a server", Next: link("upstreams/show", "name", name),
		Summary: "This adds the server " + name + ".",
		After: func(applied *client.Applied) string {
			notice := "The server was added." + q.tryListing(u, applied)
			if u.Spec.UserData {
				notice += " Users connect their accounts at " + q.PublicURL() + "/connect/" + name + "."
			}
			if c.Shared {
				return notice + " Next, connect its shared account, and choose who may use it."
			}
			return notice + " Next, choose who may use it."
		},
	})
}

// tryListing tests an upstream that was just written, unless that needs an account. It returns a sentence to append to the notice, or
// adds a warning.
func (q *request) tryListing(u *manifest.Upstream, applied *client.Applied) string {
	if record := u.Record(); record.Source().IsFromPerson() {
		return ""
	}
	tools, err := q.api.FetchTools(q.ctx, u.Metadata.Name)
	if err != nil {
		applied.Warnings = append(applied.Warnings, "the server did not list its tools: "+err.Error())
		return ""
	}
	return fmt.Sprintf(" Tools found: %d.", len(tools))
}
