package userpages

import (
	"crypto/subtle"
	"net/http"
	"net/url"
)

const maxFormBytes = 16 << 10

// checkForm is the CSRF check. It reports whether the form has the session's token and the browser's headers show the same origin.
func (c *Handler) checkForm(w http.ResponseWriter, r *http.Request, v *viewer) bool {
	r.Body = http.MaxBytesReader(w, r.Body, maxFormBytes)
	if !c.sameSite(r) || r.ParseForm() != nil {
		return false
	}
	return v.FormToken != "" && subtle.ConstantTimeCompare([]byte(r.PostForm.Get("form")), []byte(v.FormToken)) == 1
}

// sameSite checks Origin and Sec-Fetch-Site, which scripts cannot set. With the pages' referrer policy, browsers send "Origin: null" for
// forms. That value is accepted only together with Sec-Fetch-Site.
func (c *Handler) sameSite(r *http.Request) bool {
	origin, site := r.Header.Get("Origin"), r.Header.Get("Sec-Fetch-Site")
	ours := origin != "" && origin == c.origin()
	switch site {
	case "":
		return ours
	case "same-origin":
		return ours || origin == "" || origin == "null"
	default:
		return false
	}
}

// publicURL returns the cluster's public URL, or "" if it is not set.
func (c *Handler) publicURL() string {
	s, ok := c.store.Read().Settings()
	if !ok {
		return ""
	}
	return s.PublicURL
}

// origin returns the origin of the public URL as browsers serialize it (RFC 6454 section 6.2).
func (c *Handler) origin() string {
	u, err := url.Parse(c.publicURL())
	if err != nil || u.Host == "" {
		return ""
	}
	host := hostOf(c.publicURL())
	if port := u.Port(); (u.Scheme == "https" && port == "443") || (u.Scheme == "http" && port == "80") {
		host = host[:len(host)-len(port)-1]
	}
	return u.Scheme + "://" + host
}

func escape(text string) string { return url.QueryEscape(text) }
