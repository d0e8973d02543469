package credential

import (
	"fmt"
	"slices"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/health"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const (
	// The refusals within one round of sign-in checks are too many for departures if they reach one user in usersPerRefusal. That
	// threshold is kept between minManyRefusals and maxManyRefusals.
	usersPerRefusal                  = 10
	minManyRefusals, maxManyRefusals = 3, 50
	// refusalLifetime is how long a refusal counts if its user does not sign in again.
	refusalLifetime = 24 * time.Hour
)

// refusalConditions reports the identity providers that have refused many users at once. Each such answer looks like a departure, as when
// Keycloak has lost its LDAP directory, so only their number shows the fault.
func refusalConditions(view raftfsm.View, now time.Time) (all []health.Condition) {
	for p := range view.IdentityProviders() {
		times, users := recentRefusals(view, p, now)
		if !areManyAtOnce(times, users) {
			continue
		}
		all = append(all, health.Condition{
			Kind: health.IdentityProvider, Subject: p.Name + "/refusals", State: health.Warning,
			Message: fmt.Sprintf("identity provider %s has refused the sign-ins of %d of %d checked users since %s",
				p.Name, len(times), users, time.UnixMilli(times[0]).UTC().Format(time.RFC3339)),
			Remedy: "Unless they have left, check the provider's directory and its rules for consent and second factors, and have them " +
				"sign in again. `sallyport credential list --server " + raftfsm.IdentityUpstream(p.Name) + "` shows the provider's answers.",
		})
	}
	return all
}

// recentRefusals returns the sorted times of the refusals that still count. users is the number of those users, and of the others whose
// sign-ins the provider could refuse.
func recentRefusals(view raftfsm.View, p *raftfsm.IdentityProvider, now time.Time) (times []int64, users int) {
	for c := range view.SignIns(p.Name) {
		if c.State == raftfsm.CredentialActive {
			users++
			continue
		}
		if u, ok := view.User(c.User()); ok && !u.HasOwnBlock() && now.Sub(time.UnixMilli(u.RefusedTime)) < refusalLifetime {
			users++
			times = append(times, u.RefusedTime)
		}
	}
	slices.Sort(times)
	return times, users
}

func areManyAtOnce(sortedTimes []int64, users int) bool {
	many := min(max(users/usersPerRefusal, minManyRefusals), maxManyRefusals)
	for first := 0; first+many <= len(sortedTimes); first++ {
		if sortedTimes[first+many-1]-sortedTimes[first] <= raftfsm.SignInCheckInterval.Milliseconds() {
			return true
		}
	}
	return false
}
