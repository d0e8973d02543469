package provider

import (
	"net/http"
	"slices"
)

// Verdict is what an error response means for the refresh token, code or assertion in the request.
type Verdict int

const (
	// UnknownEffect means that the server may or may not have consumed the token.
	UnknownEffect Verdict = iota
	// RefusedEarly means that the server refused the request before processing it, so the token may be sent again.
	RefusedEarly
	// InvalidToken means that the token is permanently invalid.
	InvalidToken
	// InvalidClient means that the server rejected the client's id or secret. Servers authenticate the client first (RFC 6749 section 6), so
	// the token may be sent again.
	InvalidClient
)

// Unconsumed reports whether the token may be sent again, regardless of the provider's reuse rule.
func (v Verdict) Unconsumed() bool { return v == RefusedEarly || v == InvalidClient }

// String describes the verdict.
func (v Verdict) String() string {
	switch v {
	case RefusedEarly:
		return "refused before processing"
	case InvalidToken:
		return "no longer valid"
	case InvalidClient:
		return "client rejected"
	default:
		return "unknown"
	}
}

// ErrorPattern is a pattern that matches error responses.
type ErrorPattern struct {
	Status int    // the HTTP status; 0 matches any status below 500
	Member string // the body field to compare with Value; empty means "error"
	Value  string // if empty, only the status must match
}

// Reply is an error response. Members holds the scalar fields of its body as strings.
type Reply struct {
	Status  int
	Members map[string]string
	// RetryAfter is set if the response has a valid Retry-After header.
	RetryAfter bool
}

func (s ErrorPattern) matches(r Reply) bool {
	if s.Status != r.Status && (s.Status != 0 || r.Status >= http.StatusInternalServerError) {
		return false
	}
	if s.Value == "" {
		return s.Status != 0
	}
	return r.Members[s.member()] == s.Value
}

func (s ErrorPattern) member() string {
	if s.Member == "" {
		return "error"
	}
	return s.Member
}

// Classify returns the verdict on an error response, and its error code. It returns only known codes, because other text from a server may
// echo a secret from the request.
//
// At every server, 429 and 503 with Retry-After count as refusals before processing, whatever the body says. RFC 6585 section 4 and RFC
// 9110 section 15.6.4 do not promise that, but servers and proxies send them to avoid the work, and a proxy that has forwarded a request
// returns the server's response. If a strict server did consume the token, the retry ends the grant. That costs its user no more than
// giving up would have, and all other users keep their accounts.
func (p Profile) Classify(r Reply) (verdict Verdict, code string) {
	code = p.knownCode(r)
	if r.Status == http.StatusTooManyRequests || (r.Status == http.StatusServiceUnavailable && r.RetryAfter) {
		return RefusedEarly, code
	}
	for _, one := range []struct {
		verdict Verdict
		shapes  []ErrorPattern
	}{{InvalidClient, p.InvalidClient}, {InvalidToken, p.InvalidToken}, {RefusedEarly, p.RefusedEarly}} {
		if slices.ContainsFunc(one.shapes, func(s ErrorPattern) bool { return s.matches(r) }) {
			return one.verdict, code
		}
	}
	return UnknownEffect, code
}

func (p Profile) knownCode(r Reply) string {
	if code := r.Members["error"]; isStandardCode(code) {
		return code
	}
	for _, shapes := range [][]ErrorPattern{p.InvalidToken, p.InvalidClient, p.RefusedEarly} {
		for _, s := range shapes {
			if s.Value != "" && r.Members[s.member()] == s.Value {
				return s.Value
			}
		}
	}
	return ""
}

// isStandardCode reports whether a token endpoint error code is defined by RFC 6749 section 5.2 or by an OAuth or OpenID Connect extension.
func isStandardCode(code string) bool {
	switch code {
	case "invalid_request", "invalid_client", "invalid_grant", "unauthorized_client", "unsupported_grant_type", "invalid_scope",
		"access_denied", "server_error", "temporarily_unavailable", // defined by RFC 6749 for the authorization endpoint
		"invalid_target",                                      // resource indicators (RFC 8707)
		"authorization_pending", "slow_down", "expired_token", // device authorization grant (RFC 8628)
		"unsupported_token_type",               // token revocation (RFC 7009)
		"use_dpop_nonce", "invalid_dpop_proof", // DPoP (RFC 9449)
		"interaction_required", "login_required", "consent_required", "account_selection_required": // OpenID Connect
		return true
	}
	return false
}
