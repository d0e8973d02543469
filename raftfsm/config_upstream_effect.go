package raftfsm

import (
	"reflect"
	"slices"
)

// Effect is what changing a field of an Upstream affects. Each field names its effect in the tag "affects", from which the admin API
// derives who may change the field, and whether stored secrets and users' accounts survive the change.
type Effect string

// The effects of changing a field.
const (
	AffectsAddress Effect = "address" // the URL that is called
	AffectsTrust   Effect = "trust"   // which hosts can pass as the server
	AffectsIssuer  Effect = "issuer"  // the authorization server, which receives secrets and users' tokens
	AffectsClient  Effect = "client"  // the client to which the stored secret belongs
	AffectsTarget  Effect = "target"  // the service and the rights for which tokens are requested
	AffectsRouting Effect = "routing" // the headers and parameters that go with a credential, by which a server can route it
	AffectsClaims  Effect = "claims"  // what identity assertions reveal
	AffectsCloud   Effect = "cloud"   // the cloud identity that the gateway assumes
	AffectsOwnRule Effect = "own"     // the admin API has a rule for this field alone
	AffectsNothing Effect = "nothing" // every admin who may write the upstream may change the field
)

// FirstChange names the first field that differs and has one of the effects, or returns "". It uses reflection, so it is not for the
// request path. Commands must not use it either, because replicas of different versions may have different tags.
func FirstChange(old, next *Upstream, effects ...Effect) string {
	for field, before := range reflect.ValueOf(old).Elem().Fields() {
		if !slices.Contains(effects, Effect(field.Tag.Get("affects"))) {
			continue
		}
		after := reflect.ValueOf(next).Elem().FieldByIndex(field.Index)
		bothEmpty := (before.Kind() == reflect.Slice || before.Kind() == reflect.Map) && before.Len()+after.Len() == 0
		if !bothEmpty && !reflect.DeepEqual(before.Interface(), after.Interface()) {
			return field.Name
		}
	}
	return ""
}
