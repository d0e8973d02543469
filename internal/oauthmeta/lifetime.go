package oauthmeta

import (
	"cmp"
	"math"
	"strconv"
	"time"
)

// MaxLifetime caps the lifetime that a server states for a token.
const MaxLifetime = 10 * 365 * 24 * time.Hour

// Lifetime parses a member of a token response that holds a number of seconds. It returns 0, for an unknown lifetime, unless the number is
// positive. Keycloak sends 0 for tokens that never expire.
func Lifetime(text string) time.Duration {
	seconds, err := strconv.ParseFloat(text, 64)
	if err == nil && seconds > 0 && !math.IsInf(seconds, 0) {
		return time.Duration(min(seconds, MaxLifetime.Seconds()) * float64(time.Second))
	}
	return 0
}

// RefreshExpiry returns when the refresh token of a token response expires, or the zero time if the response does not say. member returns
// the text of one of the response's members, whose names are GitHub's and Keycloak's.
func RefreshExpiry(issued time.Time, member func(name string) string) time.Time {
	lifetime := cmp.Or(Lifetime(member("refresh_token_expires_in")), Lifetime(member("refresh_expires_in")))
	if lifetime == 0 {
		return time.Time{}
	}
	return issued.Add(lifetime)
}
