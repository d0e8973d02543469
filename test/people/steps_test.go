package people

import "strings"

// action is a kind of test step, which changes both the real node and the reference model. If it is impossible in the current state, its
// function does nothing and returns false. So steps can be removed freely when a failing sequence is minimized.
type action struct {
	name      string
	weight    int
	arguments string // arguments names the step's arguments, which are keys of the map choices.
	run       func(*world, step) bool
}

// choices lists the values from which each argument of a step is drawn at random. An empty value omits the argument.
var choices = map[string][]string{
	"who":    {"ada", "bob", "cy"},
	"groups": {"", "other", staff, staff, contractor, contractor + "," + staff},
	"type":   {"", staff, contractor},
	"domain": {"", staff, contractor},
	"names":  {"", "new"},
	"group":  {"", "second"},
	"name":   {staff, contractor, contractor, "other"},
	"to":     {wrongPath, pruned},
	"grace":  {"0h", "36h", "36h"},
	"life":   {"0h", "36h", "720h", "720h"},
	// These entries of answers end the sign-in, so that the node does not repeat the refresh during later steps.
	"answer": {"gitea/revoked", "dex/revoked", "glewlwyd/revoked", "entra/second-factor", "standard/consent", "entra/sign-in-frequency"},
	// The step "pass-days" advances the clock by one of these numbers of hours. They are not whole days, so that no check runs at the very
	// moment when a token or an account expires.
	"hours": {"25", "25", "97", "193"},
}

const withClaims = "who groups type domain"

var actions = []action{
	{"sign-in", 6, withClaims, (*world).signInOnly},
	{"refresh-sign-in", 10, withClaims, (*world).refreshSignIn},
	{"toggle-groups-in-refreshes", 2, "", (*world).toggleGroupsInRefreshes},
	{"fail-refresh", 6, "who answer", (*world).failRefresh},
	{"connect", 8, withClaims, (*world).connect},
	{"approve-editor", 4, withClaims, (*world).approveEditor},
	{"refresh-editor", 4, "who", (*world).refreshEditor},
	{"issue", 6, "who", (*world).issue},
	{"issue-for-colleague", 5, "who", (*world).issueForColleague},
	{"create-token", 5, withClaims, (*world).createToken},
	{"trade-own-token", 3, "who", (*world).tradeOwnToken},
	{"present", 4, withClaims + " names", (*world).present},
	{"trade", 4, withClaims, (*world).trade},
	{"redeem-id-jag", 3, withClaims, (*world).redeemAssertion},
	{"delegate", 4, "who", (*world).delegate},

	{"provision", 10, "who domain", (*world).provision},
	{"deactivate", 5, "who", (*world).deactivate},
	{"pass-login", 6, "who domain", (*world).passLogin},
	{"deprovision", 2, "who", (*world).deprovision},
	{"name-group", 5, "group name", (*world).putGroup},
	{"join-or-leave", 16, "who group", (*world).toggleMember},
	{"delete-group", 3, "group", (*world).deleteGroup},

	{"change-password", 2, "who", ifSubIsKnown((*world).changePassword)},
	{"compromise", 1, "who", ifSubIsKnown((*world).compromise)},
	{"log-out", 1, "who", ifSubIsKnown((*world).logOut)},
	{"disable", 1, "who", ifSubIsKnown((*world).disable)},
	{"enable", 2, "who", ifSubIsKnown((*world).enable)},

	{"revoke-user", 1, "who", ifSubIsKnown((*world).revokeUser)},
	{"revoke-login", 2, "who", (*world).revokeLogin},
	{"revoke-token", 2, "who", (*world).revokeToken},
	{"revoke-app-token", 1, "", (*world).revokeAppToken},
	{"revoke-editors", 1, "", (*world).revokeEditors},
	{"revoke-account", 1, "who", (*world).revokeAccount},
	{"suspend", 2, "who", ifSubIsKnown((*world).suspend)},
	{"suspend-record", 2, "who", (*world).suspendRecord},
	{"admit", 6, "who", ifSubIsKnown((*world).admit)},
	{"erase", 2, "who", (*world).erase},

	{"edit-issuer", 2, "to", (*world).editIssuer},
	{"undo-issuer", 15, "", (*world).undoIssuer},
	{"edit-upstream", 1, "to", (*world).editUpstream},
	{"undo-upstream", 10, "", (*world).undoUpstream},
	{"prune-agents", 3, "", (*world).pruneAgents},
	{"edit-secret", 1, "", (*world).editSecret},
	{"edit-scopes", 3, "", (*world).editScopes},
	{"edit-claims", 1, "", (*world).editClaims},
	{"edit-user-claim", 1, "", (*world).editUserClaim},
	{"edit-self-service", 2, "life", (*world).editSelfService},
	{"edit-grace", 3, "grace", (*world).editGrace},

	{"rotate-keys", 1, "", (*world).rotateKeys},
	{"restart", 1, "", (*world).restart},
	{"pass-minute", 8, "", (*world).passMinute},
	{"pass-days", 2, "hours", (*world).passDays},
}

func (s step) claims() claims {
	c := claims{employeeType: s.arguments["type"], domain: s.arguments["domain"], isRenamed: s.arguments["names"] == "new"}
	if list := s.arguments["groups"]; list != "" {
		c.groups = strings.Split(list, ",")
	}
	return c
}

func (w *world) who(s step) *user { return w.user(w.issuer, w.holderOf(s.arguments["who"])) }
