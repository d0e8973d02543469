package admin

import (
	"net/http"
	"slices"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/testing/statetest"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// asEve is the key in bench.tokens of the admin token of the owner corp#eve.
const asEve wire.Role = "eve"

func newBenchWithEve(t *testing.T) *bench {
	b := newBench(t)
	b.put("/v1/identityproviders/corp", `{"issuer":"https://corp.example","clientID":"gateway","admins":{"owner":["user:eve"]}}`)
	b.put("/v1/agents/A", `{}`)
	for _, c := range statetest.SignIn("https://corp.example", "corp#eve", "corp#session", b.now.UnixMilli()) {
		b.apply(c)
	}
	text, hash, err := crypto.NewToken(crypto.AdminToken)
	if err != nil {
		t.Fatal(err)
	}
	token := raftfsm.AdminToken{ID: "at-eve", Hash: hash, Role: "owner", User: "corp#eve"}
	b.apply(&raftfsm.PutAdminToken{Token: token, CheckedIndex: b.store.Applied()})
	b.tokens[asEve] = text.ExposeString()
	return b
}

func TestRevokingAnAdministratorEndsTokensForUsersAndListsTheRest(t *testing.T) {
	b := newBenchWithEve(t)
	const forAnn = `{"agent":"A","user":"corp#ann"}`
	issued := b.mustIssue(asEve, "/v1/tokens", forAnn)
	bot := b.mustIssue(asEve, "/v1/tokens", `{"agent":"A"}`)
	ofOthers := b.issue(forAnn)
	rotated := b.mustIssue(asEve, "/v1/tokens/"+ofOthers.ID+"/rotate", `{}`)
	b.apply(&raftfsm.PutGatewayToken{Token: raftfsm.GatewayToken{ID: "gt-old", Hash: [32]byte{1}, Agent: "A", User: "corp#ann"}})

	answer := b.do(wire.RoleOperator, http.MethodPost, wire.PathRevocations, `{"kind":"user","id":"corp#eve"}`)
	b.wants(answer, http.StatusCreated, "sallyport token rotate "+bot.ID)
	var tokens wire.List[wire.Token]
	b.read("/v1/tokens", &tokens)
	for _, token := range tokens.Items {
		if want := token.ID == issued.ID || token.ID == rotated.ID; (token.State == wire.TokenRevoked) != want {
			t.Errorf("token %+v: want revoked = %t", token, want)
		}
	}
	var eve wire.User
	b.read("/v1/users/corp%23eve", &eve)
	var got []string
	for _, leftover := range eve.Leftovers {
		got = append(got, leftover.ID)
	}
	if want := []string{bot.ID, "gt-old"}; !slices.Equal(got, want) {
		t.Errorf("the leftovers are %q, want %q", got, want)
	}
}

func TestAnotherAdministratorResumesAPausedTokenByRotatingIt(t *testing.T) {
	b := newBenchWithEve(t)
	issued := b.mustIssue(asEve, "/v1/tokens", `{"agent":"A","user":"corp#ann"}`)
	b.apply(&raftfsm.Revoke{Revocation: raftfsm.Revocation{ID: "rv", Kind: raftfsm.RevokeUser, Subject: "corp#eve", IsRoutine: true}})
	b.wants(b.do(wire.RoleViewer, http.MethodGet, "/v1/tokens", ""), http.StatusOK, "corp#eve, who issued the token, must sign in again")
	if got := b.mustIssue(wire.RoleSecurity, "/v1/tokens/"+issued.ID+"/rotate", `{}`); got.State != wire.TokenActive {
		t.Errorf("the new token is %s, want it active", got.State)
	}
}

func TestRefusedSignInStopsAnIssuedAdminToken(t *testing.T) {
	for isDemand, want := range map[bool]int{true: http.StatusOK, false: http.StatusUnauthorized} {
		b := newBenchWithEve(t)
		now := b.now.UnixMilli()
		signIn := func(session string, generation uint64) {
			commands := statetest.SignIn("https://corp.example", "corp#eve", session, now)
			put := commands[len(commands)-1].(*raftfsm.PutSession)
			put.IdentityTokens, put.RefreshToken = []byte("tokens"), []byte("refresh token")
			put.Identity = &raftfsm.Credential{
				ID: "@corp:user/corp#eve", Upstream: "@corp", Subject: "user/corp#eve", State: raftfsm.CredentialActive, Generation: generation,
				RefreshHash: make([]byte, 32),
			}
			for _, c := range commands {
				b.apply(c)
			}
		}
		signIn("corp#first", 1)
		b.apply(&raftfsm.BeginRefresh{Time: now, Credential: "@corp:user/corp#eve", Generation: 1, Attempt: "a", Node: "n1", Deadline: now + 1})
		b.apply(&raftfsm.CompleteRefresh{
			Time: now, Credential: "@corp:user/corp#eve", Attempt: "a", Outcome: raftfsm.RefreshExpired, Refused: true, IsDemand: isDemand,
		})
		b.wants(b.do(asEve, http.MethodGet, "/v1/agents", ""), http.StatusUnauthorized, "")
		signIn("corp#second", 3)
		b.wants(b.do(asEve, http.MethodGet, "/v1/agents", ""), want, "")
	}
}

func TestAdminTokenPausesWithASignInThatNobodyCanCheck(t *testing.T) {
	b := newBenchWithEve(t)
	b.now = b.now.Add(23 * time.Hour)
	b.wants(b.do(asEve, http.MethodGet, "/v1/agents", ""), http.StatusOK, "")
	b.now = b.now.Add(time.Hour)
	b.wants(b.do(asEve, http.MethodGet, "/v1/agents", ""), http.StatusUnauthorized, "paused until corp#eve signs in again")
}

func TestProviderCannotShedItsSuspensionsByANewName(t *testing.T) {
	b := newBenchWithEve(t)
	b.wants(b.do(wire.RoleOwner, http.MethodPost, wire.PathRevocations, `{"kind":"user","id":"corp#eve","suspend":true}`), 201, "")
	renamed := changeBody(`"prune":true,`, document("/v1/identityproviders/sso", `{"issuer":"https://corp.example","clientID":"gateway"}`))
	b.wants(b.do(wire.RoleOwner, http.MethodPost, wire.PathChanges, renamed), http.StatusConflict, "delete identityprovider corp")
	b.editByHand("/v1/identityproviders/corp", "")
	b.change(wire.RoleOwner, wire.PathChanges, renamed)
}
