package raftfsm

import (
	"errors"
	"fmt"
	"strings"
	"time"
)

// ReuseRule is how an authorization server treats a refresh token that was used before.
type ReuseRule int

const (
	// ReuseStrict servers invalidate a refresh token on first use. A second use fails, and may revoke all tokens of the grant.
	ReuseStrict ReuseRule = iota
	// ReuseGrace servers rotate refresh tokens, but accept the previous one for a limited time.
	ReuseGrace
	// ReuseOverlapping servers issue a new refresh token on each use and leave the old one valid, at least until the new one is used.
	ReuseOverlapping
	// ReuseNonRotating servers keep a refresh token until it is revoked or expires.
	ReuseNonRotating
)

// maxReuseWindow is the longest grace period that an operator may configure.
const maxReuseWindow = 24 * time.Hour

// Reuse says whether, and for how long, a server accepts a refresh token a second time. The zero value means never (ReuseStrict).
type Reuse struct {
	Rule   ReuseRule
	Window time.Duration // for ReuseGrace: how long the server accepts the previous token
}

// ParseReuse parses a reuse setting: "strict", "grace: 30s", "overlapping" or "non-rotating".
func ParseReuse(text string) (Reuse, error) {
	name, window, hasWindow := strings.Cut(text, ":")
	name = strings.TrimSpace(name)
	if name == "grace" {
		return parseGrace(strings.TrimSpace(window))
	}
	for _, rule := range []ReuseRule{ReuseStrict, ReuseOverlapping, ReuseNonRotating} {
		if name == rule.String() && !hasWindow {
			return Reuse{Rule: rule}, nil
		}
	}
	return Reuse{}, fmt.Errorf("reuse %q is none of strict, grace: DURATION, overlapping, non-rotating", text)
}

func parseGrace(window string) (Reuse, error) {
	if window == "" {
		return Reuse{}, errors.New("reuse grace needs its window, as in grace: 30s")
	}
	d, err := time.ParseDuration(window)
	if err != nil {
		return Reuse{}, fmt.Errorf("reuse grace: %q is not a duration such as 30s", window)
	}
	if d < time.Second || d > maxReuseWindow {
		return Reuse{}, fmt.Errorf("reuse grace: %s is not between 1s and %s", shortDuration(d), shortDuration(maxReuseWindow))
	}
	return Reuse{Rule: ReuseGrace, Window: d}, nil
}

// String returns the rule's name in the reuse setting.
func (r ReuseRule) String() string {
	switch r {
	case ReuseGrace:
		return "grace"
	case ReuseOverlapping:
		return "overlapping"
	case ReuseNonRotating:
		return "non-rotating"
	default:
		return "strict"
	}
}

// String returns the setting in the form that ParseReuse accepts.
func (r Reuse) String() string {
	if r.Rule == ReuseGrace {
		return "grace: " + shortDuration(r.Window)
	}
	return r.Rule.String()
}

// shortDuration writes 10m rather than 10m0s.
func shortDuration(d time.Duration) string {
	text := d.String()
	if strings.HasSuffix(text, "m0s") {
		text = strings.TrimSuffix(text, "0s")
	}
	if strings.HasSuffix(text, "h0m") {
		text = strings.TrimSuffix(text, "0m")
	}
	return text
}

// Repeatable reports whether a refresh token may be sent any number of times.
func (r Reuse) Repeatable() bool { return r.Rule == ReuseNonRotating || r.Rule == ReuseOverlapping }

// RetryWindow is how long after its first use a token may be sent again under the ReuseGrace rule. The other half of the provider's window
// is a margin for clock differences and network delay.
func (r Reuse) RetryWindow() time.Duration { return r.Window / 2 }

// AllowsAgain reports whether a refresh token may be sent again, given how long ago it was sent with an unknown outcome.
func (r Reuse) AllowsAgain(since time.Duration) bool {
	return r.Repeatable() || (r.Rule == ReuseGrace && since >= 0 && since < r.RetryWindow())
}
