package adminconsole

import (
	"cmp"
	"fmt"
	"net/netip"
	"net/url"
	"regexp"
	"slices"
	"strings"

	"github.com/sallyport-gateway/sallyport/api/client"
	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/crypto"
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
	q.kind = manifest.KindUpstream
	var found wire.Discovery
	var warnings []string
	var err error
	if q.addsRESTAPI() {
		found, warnings, err = q.previewRESTAPI()
	} else {
		found, err = q.api.Discover(q.ctx, probe)
	}
	obstacle := client.RegionObstacle(err)
	if q.addsRESTAPI() && problemsOf(err) != nil { // the page has the fields to correct, and keeps the file
		q.report(err)
	} else if err != nil && obstacle == "" {
		return err
	}
	options, err := q.serverOptions(client.NewDraft(manifest.KindUpstream, ""))
	if err != nil {
		return err
	}
	q.placeProblems(options)
	return q.render("discovered", "Add a server", data{
		"Found": found, "Grant": cmp.Or(q.Value("grant"), string(client.NeededGrant(found))), "Name": suggestName(found.Name, probe.URL),
		"HasSecret": probe.Secret.Given(), "Options": options, "Obstacle": obstacle, "IsREST": q.addsRESTAPI(), "Warnings": warnings,
		"HasOptions": slices.ContainsFunc(options, func(c *control) bool { return c.isChanged() || c.hasProblems() }),
	})
}

// serverOptions returns the controls for the fields that only some vendors need. The server's page has all others.
func (q *request) serverOptions(draft *client.Draft) ([]*control, error) {
	var captions []caption
	for _, name := range []string{
		"authorizeURL", "tokenURL", "clientAuth", "authorizeParams", "audience", "subjectToken", "subjectTokenType", "tokenParams",
		"omitResource", "assertion",
	} {
		c, _ := findCaption(manifest.KindUpstream, "credential."+name)
		captions = append(captions, c)
	}
	b := q.newControlBuilder(draft.Resource)
	b.isEntered = true
	return b.buildAll(captions)
}

// enteredUpstream returns the server that the form describes.
func (q *request) enteredUpstream() (*client.Draft, error) {
	choice := cmp.Or(q.Value("grant"), "none")
	grant := cmp.Or(map[string]string{"shared": "authorization_code", "each-user": "static"}[choice], choice)
	draft := client.NewDraft(manifest.KindUpstream, q.Value("name"))
	options, err := q.serverOptions(draft)
	if err != nil {
		return nil, err
	}
	grantField, err := manifest.KindUpstream.Field(grantPath)
	if err != nil {
		return nil, err
	}
	assignments := []manifest.Assignment{{Field: grantField, Operator: manifest.Replace, Values: []string{grant}}}
	restControls, err := q.buildRESTControls()
	if err != nil {
		return nil, err
	}
	for _, c := range slices.Concat(acceptedBy(grant, options), restControls) {
		assignments = append(assignments, c.assignments(draft.Resource)...)
	}
	if err := q.api.Assign(q.ctx, draft, assignments...); err != nil {
		return nil, err
	}
	u := draft.Resource.(*manifest.Upstream)
	u.Spec.URL = q.Value("url")
	u.Spec.Insecure = q.Value("insecure") != ""
	u.Spec.Regions = q.words("regions")
	u.Spec.UserData = slices.Contains([]string{"authorization_code", "each-user", "token_exchange"}, choice)
	c := &u.Spec.Credential
	switch choice {
	case "static":
		c.Header = manifest.StaticHeader{Name: q.Value("header"), Value: q.secret("value")}
	case "each-user":
		c.Header.Name = q.Value("header")
		c.EachUser = true
	case "client_credentials", "authorization_code", "shared", "token_exchange":
		c.Shared = choice == "shared"
		c.ClientID = q.Value("client")
		c.ClientSecret = q.secret("secret")
		c.Scopes = q.words("scopes")
		// A client's secret must go only to the authorization server that the administrator has seen. Without a client, the gateway can
		// follow the server to another one.
		isChosen := c.ClientID != "" || choice == "token_exchange" || q.Value("issuer") != q.Value("discovered")
		isReplaced := c.TokenURL != "" && c.AuthorizeURL == "" // beside a sign-in URL, the issuer is what responses are checked against
		if isChosen && !isReplaced {
			c.Issuer = q.Value("issuer")
		}
	}
	return draft, q.useDescription(draft)
}

// suggestName derives an upstream's name from the one that it reports, or else from its URL. It returns "" if neither has a telling word.
func suggestName(reported, address string) string {
	const maxName = 31
	candidates := []string{reported}
	entered := manifest.UpstreamSpec{URL: address}
	if u, err := url.Parse(entered.HideKeysIn(address)); err == nil {
		labels := strings.Split(u.Hostname(), ".")
		if _, err := netip.ParseAddr(u.Hostname()); err != nil {
			candidates = append(candidates, labels[:max(1, len(labels)-1)]...)
		}
		candidates = append(candidates, strings.Split(u.Path, "/")...)
	}
	for _, candidate := range candidates {
		words := slices.DeleteFunc(notInName.Split(strings.ToLower(candidate), -1), func(word string) bool {
			return slices.Contains([]string{"", "mcp", "server", "servers", "api", "www", "sse", "v1", "localhost", "hidden"}, word)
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
	q.kind = manifest.KindUpstream
	draft, err := q.enteredUpstream()
	if err != nil {
		return err
	}
	u := draft.Resource.(*manifest.Upstream)
	sealed := describeSealing(u.Spec.SealNewKeys(nil))
	c := &u.Spec.Credential
	name := u.Metadata.Name
	return q.propose(proposal{
		Resource: u, IsDirect: true, Title: "Add a server", Next: link("upstreams/show", "name", name),
		Summary: "This adds the server " + name + "." + sealed,
		After: func(applied *client.Applied) string {
			applied.Warnings = append(applied.Warnings, draft.Warnings...)
			notice := "The server was added." + sealed + q.tryListing(u, applied)
			if u.Spec.UserData && !c.Grant.OnBehalf() {
				notice += " Users connect their accounts at " + q.PublicURL() + "/connect/" + name + "."
			}
			if c.Shared {
				return notice + " Next, connect its shared account, and choose who may use it."
			}
			return notice + " Next, choose who may use it."
		},
	})
}

// describeSealing turns the notes of SealNewKeys into sentences, each after a space.
func describeSealing(notes []string) (text string) {
	for _, note := range notes {
		text += " " + strings.ToUpper(note[:1]) + note[1:] + "."
	}
	return text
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
