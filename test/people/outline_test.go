package people

import (
	"math/rand/v2"
	"strings"
)

// outline is a template for a short random sequence of steps about one person. Some access rules matter only after four or five particular
// steps in order, which fully random sequences seldom contain.
type outline struct {
	people []string
	stages []string // Each stage lists alternative steps, separated by "|", of which one is drawn.
}

const (
	getAccess = "connect | approve-editor | create-token | present | trade | redeem-id-jag"
	signIn    = "sign-in | connect | approve-editor"
)

var outlines = []outline{
	// A person loses access, and then tries to regain it under another user id, after the setting claims.user has changed.
	{choices["who"], []string{
		"provision | sign-in | present | trade", "suspend | suspend | disable | revoke-user | deactivate",
		"edit-user-claim", "pass-minute", getAccess, "admit | enable | provision", getAccess,
	}},
	// The person "cy", whom the gateway can match to a SCIM record only by login, gets one token before and one after a change of login. Then
	// cy loses access and regains it.
	{[]string{"cy"}, []string{
		"provision", getAccess, "present names=new domain=staff", "revoke-login | suspend-record | deactivate",
		"pass-minute", signIn, "present", "admit | provision", signIn,
	}},
	// A person loses access while the identity provider is configured with a wrong issuer. Then the right issuer is restored.
	{choices["who"], []string{
		"provision", getAccess, "edit-issuer to=" + wrongPath, "deactivate | deprovision | disable | disable | suspend | revoke-user",
		"undo-issuer", "pass-minute", getAccess,
	}},
	// The administrator issues a token for a colleague, loses their own access in some way, and comes back.
	{[]string{"bob"}, []string{
		"edit-scopes | provision who=ada", signIn, "issue-for-colleague",
		"change-password who=ada | suspend who=ada | disable who=ada | revoke-user who=ada | deactivate who=ada | fail-refresh who=ada",
		"admit who=ada | enable who=ada | provision who=ada | edit-user-claim", "sign-in who=ada",
	}},
	// Access is revoked, and a pipeline then prunes the record that the revocation has marked.
	{choices["who"], []string{
		"approve-editor", "delegate | refresh-editor | present", "revoke-editors | revoke-user", "prune-agents | edit-issuer to=" + pruned,
		"undo-issuer", "refresh-editor", "approve-editor", "prune-agents",
	}},
	// A person's groups change between refreshes of their sign-in, at a provider that may send no groups in a refresh.
	{choices["who"], []string{
		"edit-scopes", "toggle-groups-in-refreshes | pass-minute | pass-minute", "approve-editor | create-token",
		"refresh-sign-in", getAccess, "refresh-sign-in",
	}},
}

// drawFromOutline generates a sequence of steps from a random template in outlines. It inserts an arbitrary extra step before a quarter of
// the steps, to cover combinations that no template foresees.
func drawFromOutline(seed uint64) history {
	random := rand.New(rand.NewPCG(seed, 0))
	o := pick(random, outlines)
	var steps []string
	for _, stage := range o.stages {
		if random.IntN(4) == 0 {
			steps = append(steps, pick(random, actions).name)
		}
		steps = append(steps, pick(random, strings.Split(stage, "|")))
	}
	h := parseHistory(strings.Join(steps, ";"))
	h.drawArguments(random, pick(random, o.people))
	return h
}
