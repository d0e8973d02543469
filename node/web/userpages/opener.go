package userpages

import "strings"

// openerPolicy returns the Cross-Origin-Opener-Policy of every response at a path, including redirects and errors.
//
// Web apps open the sign-in or a connect link in a popup, and wait for a message from their own page at its end. If a single response on
// the way has a policy other than unsafe-none, the browser separates the two windows for good: the popup loses window.opener, and the app
// sees it as closed. The app can never read our pages, but it can navigate or close its popup. All other pages are therefore isolated,
// above all those that approve calls, create tokens and confirm administrators.
func openerPolicy(path string) string {
	isSignIn := path == PathAuthorize || path == PathLogin
	isCallback := path == PathCallback || strings.HasPrefix(path, PathCallback+"/")
	isConnectLink := strings.HasPrefix(path, PathConnect+"/")
	if isSignIn || isCallback || isConnectLink {
		return "unsafe-none"
	}
	return "same-origin"
}
