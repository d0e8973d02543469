package authserver

import (
	"bytes"
	"cmp"
	"encoding/base64"
	"regexp"
	"slices"

	jsonv2 "github.com/go-json-experiment/json"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// AuthorizationOfRefreshToken returns the authorization to which a refresh token belongs, whether the token is spent or not.
func AuthorizationOfRefreshToken(view raftfsm.View, token string) (*raftfsm.Authorization, bool) {
	id, isRefreshToken := authorizationOf(token)
	a, ok := view.Authorization(id)
	// The authorization id appears in logs, so it proves nothing. The family is known only to holders of a token.
	if !isRefreshToken || !ok || !bytes.Equal(a.Family, hashOf(familyOf(token))) {
		return nil, false
	}
	return a, true
}

var (
	refreshTokenStart = regexp.MustCompile(`^` + refreshPrefix + `(oa-[a-z0-9]{16})_`)
	compactJWT        = regexp.MustCompile(`^ey[\w-]+\.([\w-]+)\.[\w-]*$`)
)

// AuditID returns the id by which audit records name a refresh token or any issuer's JWT, or "" if there is none. It verifies nothing.
func AuditID(token string) string {
	if m := refreshTokenStart.FindStringSubmatch(token); m != nil {
		return m[1]
	}
	m := compactJWT.FindStringSubmatch(token)
	if m == nil {
		return ""
	}
	var claims struct {
		ID string `json:"jti"`
		privateClaims
	}
	payload, err := base64.RawURLEncoding.DecodeString(m[1])
	if err != nil || jsonv2.Unmarshal(payload, &claims) != nil {
		return ""
	}
	own := claims.expand("")
	return cmp.Or(slices.Concat([]string{own.Authorization, own.GatewayToken}, own.Origins, []string{claims.ID})...)
}
