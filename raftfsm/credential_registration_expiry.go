package raftfsm

import (
	"cmp"
	"maps"
	"slices"
	"time"
)

// clientNotice is how long before the end of a registered client that operators are told, and that users get a new client.
const clientNotice = 14 * 24 * time.Hour

// SecretExpiresSoon reports whether the client should connect no more accounts, because they would soon expire with its secret.
func (r *Registration) SecretExpiresSoon(now time.Time) bool { return r.isNear(r.ExpireTime, now) }

// MayEndSoon reports whether a public client should connect no more accounts, because its server may soon forget it.
func (r *Registration) MayEndSoon(now time.Time) bool { return r.isNear(r.PossibleEndTime, now) }

// isNear reports whether a registration is within clientNotice of an end, or has had half of a shorter life. An end of 0 never comes.
func (r *Registration) isNear(endTime int64, now time.Time) bool {
	end := time.UnixMilli(endTime)
	return endTime != 0 && end.Sub(now) <= min(clientNotice, end.Sub(time.UnixMilli(r.ModifyTime))/2)
}

// ClientExpiry describes the accounts of one upstream whose registered client is near its end.
type ClientExpiry struct {
	Upstream string
	// Time is the client's end in Unix milliseconds. It may have passed.
	Time int64
	// IsCertain is set if the client's secret expires then. Otherwise Time is a Registration.PossibleEndTime.
	IsCertain bool
	Accounts  int
}

// ClientExpiries lists the accounts whose registered client ends within clientNotice. It reads no other accounts.
func (v View) ClientExpiries(now time.Time) (all []ClientExpiry) {
	for r := range v.Registrations() {
		end := cmp.Or(r.ExpireTime, r.PossibleEndTime)
		if end == 0 || time.UnixMilli(end).Sub(now) > clientNotice {
			continue
		}
		accounts := v.countEndangeredAccounts(r)
		for _, name := range slices.Sorted(maps.Keys(accounts)) {
			all = append(all, ClientExpiry{Upstream: name, Time: end, IsCertain: r.ExpireTime != 0, Accounts: accounts[name]})
		}
	}
	return all
}

// countEndangeredAccounts counts, by upstream, the working accounts that would expire with a registration.
func (v View) countEndangeredAccounts(r *Registration) map[string]int {
	accounts := map[string]int{}
	for c := range v.RefreshableBy(r.ClientID) {
		own, _ := v.RegistrationOf(c.Issuer, c.ClientID)
		hasOutlivedEnd := r.PossibleEndTime != 0 && c.ObtainTime > r.PossibleEndTime // so the server keeps public clients after all
		if own == r && c.IsAccount() && c.State == CredentialActive && !hasOutlivedEnd {
			accounts[c.Upstream]++
		}
	}
	return accounts
}
