package login

import (
	"slices"
	"strings"

	"github.com/sallyport-gateway/sallyport/node/identity/admins"
)

const (
	maxReturnBytes = 2048
	// pathAuthorize is the authorization endpoint for MCP clients. Its query holds the client's whole request, so it may be longer.
	pathAuthorize     = "/oauth/authorize"
	maxAuthorizeBytes = 4096
)

// returnPath checks that the path to which a browser is redirected after the sign-in is one of the gateway's pages, to prevent open
// redirects. It allows only characters that no browser could read as the start of another host. The default is /connect.
func returnPath(raw string) (string, error) {
	if raw == "" {
		return "/connect", nil
	}
	path, query, _ := strings.Cut(raw, "?")
	limit := maxReturnBytes
	if path == pathAuthorize {
		limit = maxAuthorizeBytes
	}
	if len(raw) > limit || !containsOnly(path, "/-_") || !containsOnly(query, "-_=&%+.~*") || strings.Contains(path, "//") {
		return "", failed(OutcomeReturn, "the return path of the sign-in is too long or has characters that are not allowed")
	}
	pages := []string{"/", "/connect", "/servers", "/calls", "/tokens", "/approvals", pathAuthorize, admins.PathConfirm}
	if !slices.Contains(pages, path) && !strings.HasPrefix(path, "/connect/") && !strings.HasPrefix(path, "/approvals/") {
		return "", failed(OutcomeReturn, "the return path of the sign-in is not one of the gateway's pages")
	}
	return raw, nil
}

// containsOnly reports whether text has only ASCII letters, digits and the given marks.
func containsOnly(text, marks string) bool {
	return !strings.ContainsFunc(text, func(c rune) bool {
		isLetter := ('a' <= c && c <= 'z') || ('A' <= c && c <= 'Z')
		isDigit := '0' <= c && c <= '9'
		plain := isLetter || isDigit || strings.ContainsRune(marks, c)
		return !plain
	})
}
