package admins

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/workloadclaim"
	"github.com/sallyport-gateway/sallyport/node/identity/person"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// Appointment is the entry of an identity provider's spec.admins that gives a workload its role.
type Appointment struct{ Provider, Role, Entry string }

// AppointmentOf returns the highest admin role that a workload currently has. issuer is the one that has vouched for the workload. If there
// is no role, the error explains why and can be shown to the workload.
func AppointmentOf(v raftfsm.View, w *person.Workload, issuer string) (Appointment, error) {
	name := w.Claim(workloadclaim.Provider)
	p, ok := v.IdentityProvider(name)
	if !ok || p.Issuer != issuer {
		return Appointment{}, errProviderReplaced(name)
	}
	for _, role := range rankedEntries(p.Admins) {
		for _, entry := range role.entries {
			if matchesWorkload(entry, role.name, w) {
				return Appointment{Provider: name, Role: role.name, Entry: entry}, nil
			}
		}
	}
	return Appointment{}, errNoAppointment(w)
}

// WorkloadOf returns the workload that has traded its own token for an admin token, or nil.
func WorkloadOf(t *raftfsm.AdminToken) *person.Workload {
	if t.Workload == "" {
		return nil
	}
	return person.NewWorkload(t.Workload, t.Claims, nil)
}

// HolderRole returns the highest admin role that the user or workload of an admin token currently has.
func HolderRole(v raftfsm.View, t *raftfsm.AdminToken, now time.Time) (string, error) {
	w := WorkloadOf(t)
	if w == nil {
		return RoleOf(v, t.User, now)
	}
	if p, ok := v.IdentityProvider(w.Claim(workloadclaim.Provider)); ok && p.CreateIndex > t.CreateIndex {
		return "", errProviderReplaced(p.Name)
	}
	appointment, err := AppointmentOf(v, w, t.WorkloadIssuer)
	return appointment.Role, err
}

// matchesWorkload reports whether an entry of a role names a workload.
func matchesWorkload(entry, role string, w *person.Workload) bool {
	claims, err := raftfsm.ParseWorkloadEntry(entry)
	if err != nil {
		return false
	}
	if w.IsJob() && workloadclaim.JobEntryProblem(role, claims) != "" {
		return false
	}
	names := slices.Collect(maps.Keys(claims))
	for name, value := range claims {
		if w.Claim(name) != value || w.IsMisleading(name, names) {
			return false
		}
	}
	// Even a pull request's job, whose claims do not mislead, only reads unless the entry names its event.
	return role == "viewer" || w.IsStartedByMember() || claims[workloadclaim.Event] != ""
}

func errProviderReplaced(name string) error {
	return fmt.Errorf("identity provider %s was deleted or has another issuer: get a new token", name)
}

func errNoAppointment(w *person.Workload) error {
	claims := []string{workloadclaim.Subject + "=" + w.Claim(workloadclaim.Subject)}
	for _, name := range slices.Sorted(maps.Keys(w.Claims())) {
		claims = append(claims, name+"="+w.Claim(name))
	}
	remedy := "ask an owner to add one"
	if w.IsJob() {
		remedy += " with the repository's id and, above viewer, the ref"
	}
	if !w.IsStartedByMember() {
		remedy += ". That entry must also name this event_name, unless it is a viewer entry without ref, environment, workflow_ref or sub"
	}
	return fmt.Errorf("workload %s has no admin role: no workload: entry in spec.admins of identity provider %s matches its claims (%s); %s",
		w.ID(), w.Claim(workloadclaim.Provider), strings.Join(claims, ", "), remedy)
}
