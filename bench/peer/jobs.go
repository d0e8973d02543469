package peer

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"time"

	"github.com/go-jose/go-jose/v4"

	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/testing/oauthtest"
)

const platformIssuer = "https://actions.example"

func newPlatformKey() oauthtest.Key {
	return oauthtest.Key{ID: "k", Algorithm: jose.ES256, Private: oauthtest.NewKey()}
}

// platformKeys returns the JWK set that verifies the tokens which key signs.
func platformKeys(key oauthtest.Key) ([]byte, error) {
	return json.Marshal(jose.JSONWebKeySet{Keys: []jose.JSONWebKey{key.Public()}})
}

// AdmitJobs lets count CI jobs, each of its own repository, act as the gateway's agent. It returns their tokens, which have the claims of
// GitHub Actions. A pattern admits them, and a rule denies all other branches. A gateway that is too old for those goes by their owner.
func (g *Gateway) AdmitJobs(ctx context.Context, count int) ([]crypto.Secret, error) {
	key := newPlatformKey()
	keys, err := platformKeys(key)
	if err != nil {
		return nil, err
	}
	const provider = "issuer: %q, claims: {agent: %s}, jwks: %q"
	var byOwner, byPattern documents
	byOwner.add("Cluster", "default", "publicURL: %q", g.Origin)
	byOwner.add("IdentityProvider", "gh", provider, platformIssuer, "repository_owner_id", keys)
	byOwner.add("Agent", "Bench", "roles: [bench], clients: ['gh#9']")
	if err := g.apply(ctx, byOwner.String()); err != nil {
		return nil, err
	}
	byPattern.add("Policy", "only-main", "deny: [{agents: [Bench], tools: [u/*], unlessClaims: {ref: refs/heads/main}}]")
	byPattern.add("IdentityProvider", "gh", provider, platformIssuer, "sub", keys)
	byPattern.add("Agent", "Bench", "roles: [bench], clients: ['gh#repo:acme/*']")
	err = g.apply(ctx, byPattern.String())
	if refusal, ok := errors.AsType[*wire.Error](err); err != nil && (!ok || refusal.Status != http.StatusUnprocessableEntity) {
		return nil, err
	}
	tokens := make([]crypto.Secret, count)
	for i := range tokens {
		tokens[i] = crypto.SecretString(key.Sign(nil, jobClaims(g.Origin, i)))
	}
	return tokens, nil
}

func jobClaims(audience string, number int) map[string]any {
	const ref = "refs/heads/main"
	repository := fmt.Sprint("acme/service-", number)
	workflow := repository + "/.github/workflows/ci.yml@" + ref
	now := time.Now()
	return map[string]any{
		"iss": platformIssuer, "aud": audience, "iat": now.Unix(), "exp": now.Add(time.Hour).Unix(), "jti": rand.Text(),
		"sub": "repo:" + repository + ":ref:" + ref, "ref": ref, "ref_type": "branch", "ref_protected": "true", "event_name": "push",
		"repository": repository, "repository_id": strconv.Itoa(74_000_000 + number), "repository_owner": "acme", "repository_owner_id": "9",
		"actor": "ada-example", "actor_id": "5830291", "run_id": strconv.Itoa(1_900_000_000 + number), "run_attempt": "1",
		"workflow": "CI", "workflow_ref": workflow, "job_workflow_ref": workflow, "sha": "9fceb02d0ae598e95dc970b74767f19372d61af8",
	}
}
