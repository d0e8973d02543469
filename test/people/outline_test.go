package people

import (
	"math/rand/v2"
	"strings"
)

// outline is the shape of a short history about one person. Some rules matter only after four or five particular steps in order, which
// independent draws seldom produce.
type outline struct {
	people []string
	stages []string // Each stage lists alternative steps, separated by "|", of which one is drawn.
}

const (
	getAccess = "connect | approve-editor | create-token | present | trade | redeem-id-jag"
	signIn    = "sign-in | connect | approve-editor"
)

var outlines = []outline{
	// A person loses access, and comes back under another id.
	{choices["who"], []string{
		"provision | sign-in | present | trade", "suspend | suspend | disable | revoke-user | deactivate",
		"edit-user-claim", "pass-minute", getAccess, "admit | enable | provision", getAccess,
	}},
	// A person loses access through a record that matches only by name, and has tokens with the old names and with new ones.
	{[]string{"cy"}, []string{
		"provision", getAccess, "present names=new domain=staff", "revoke-login | suspend-record | deactivate",
		"pass-minute", signIn, "present", "admit | provision", signIn,
	}},
	// A person loses access while they are dormant, and then the issuer returns.
	{choices["who"], []string{
		"provision", getAccess, "edit-issuer to=" + wrongPath, "deactivate | deprovision | disable | disable | suspend | revoke-user",
		"undo-issuer", "pass-minute", getAccess,
	}},
}

// drawFromOutline puts an arbitrary step before a quarter of the stages, so that the rules also meet events that no outline foresees.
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
