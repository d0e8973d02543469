package resources

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"slices"
	"strings"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/cluster/keyrings"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/route"
	"github.com/sallyport-gateway/sallyport/node/policy/redaction"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func (a *API) redactions() resource[manifest.Redaction] {
	return resource[manifest.Redaction]{
		kind:    manifest.KindRedaction,
		writers: route.Security,
		plan: func(_ context.Context, v raftfsm.View, d *manifest.Redaction) (plan[manifest.Redaction], error) {
			next := d.Record()
			old, _ := v.Redaction(next.Name)
			if p := CheckRedaction(old, &next); len(p) > 0 {
				return plan[manifest.Redaction]{}, p
			}
			// An older node would withhold every result to which the redaction applies.
			if slices.Contains(next.Classes, redaction.ClassSecret) && !v.Has(raftfsm.FeatureSecretClass) {
				return plan[manifest.Redaction]{}, needsUpgrade(raftfsm.FeatureSecretClass, "the class secret")
			}
			if err := a.keepHashKey(old, &next); err != nil {
				return plan[manifest.Redaction]{}, err
			}
			return planned(v, manifest.RedactionOf(&next), &raftfsm.PutRedaction{Time: a.Now(), Redaction: next})
		},
		delete: func(name, _ string) raftfsm.Command { return &raftfsm.DeleteRedaction{Name: name} },
	}
}

// keepHashKey carries over a hashing redaction's key, so that its hashes stay stable. It generates a key if there is none.
func (a *API) keepHashKey(old, next *raftfsm.Redaction) (err error) {
	if next.Action != raftfsm.RedactionHash {
		return nil
	}
	if old != nil && len(old.HashKey) > 0 {
		next.HashKey = old.HashKey
		return nil
	}
	key := make([]byte, 32)
	_, _ = rand.Read(key) // never fails
	next.HashKey, err = a.Session.Seal(crypto.NewSecret(key), keyrings.HashKeyBinding(next.Name))
	return err
}

// checkRedactionSize reports what is too large in a redaction, unless the stored version already has it. It compiles nothing.
func checkRedactionSize(stored, r *raftfsm.Redaction) (p manifest.Problems) {
	stored = cmp.Or(stored, &raftfsm.Redaction{})
	for i, pattern := range r.Patterns {
		isStored := slices.ContainsFunc(stored.Patterns, func(old raftfsm.RedactionPattern) bool { return old.Expression == pattern.Expression })
		if err := redaction.CheckPatternSize(pattern.Expression); err != nil && !isStored {
			p = append(p, manifest.Problem{Pointer: fmt.Sprintf("/spec/patterns/%d/expression", i), Message: err.Error()})
		}
	}
	if size := redaction.Size(r); len(p) == 0 && size > maxTeamRedactionSize && size > redaction.Size(stored) {
		p = append(p, manifest.Problem{Pointer: "/spec", Message: fmt.Sprintf(
			"compiles to about %d instructions, and the limit is %d: split it, or use fewer patterns", size, maxTeamRedactionSize)})
	}
	return p
}

// CheckRedaction reports JSONPath queries and patterns that are too large or do not compile, and unknown classes. stored is the version
// that r replaces, or nil.
func CheckRedaction(stored, r *raftfsm.Redaction) (p manifest.Problems) {
	if tooLarge := checkRedactionSize(stored, r); len(tooLarge) > 0 {
		return tooLarge
	}
	note := func(err error, format string, args ...any) {
		if err != nil {
			p = append(p, manifest.Problem{Pointer: fmt.Sprintf(format, args...), Message: err.Error()})
		}
	}
	for i, path := range r.Fields {
		note(redaction.CheckField(path), "/spec/fields/%d", i)
	}
	for i, pattern := range r.Patterns {
		note(redaction.CheckPattern(pattern.Expression), "/spec/patterns/%d/expression", i)
	}
	for i, name := range r.Classes {
		if !slices.Contains(redaction.Classes(), name) {
			note(fmt.Errorf("%q is not a class: use %s, or give a pattern", name, strings.Join(redaction.Classes(), ", ")), "/spec/classes/%d", i)
		}
	}
	return p
}
