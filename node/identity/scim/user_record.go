package scim

import (
	"maps"
	"slices"
	"strings"

	jsonv2 "github.com/go-json-experiment/json"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// multiValued lists the multi-valued user attributes (RFC 7643 section 4.1.2). Some clients send a single value without an array.
func multiValued() []string {
	return []string{"emails", "phoneNumbers", "ims", "photos", "addresses", "entitlements", "roles", "x509Certificates"}
}

// attributesOf returns the SCIM attributes that the provider has set on a SCIM user, except "active".
func attributesOf(a *raftfsm.SCIMUser) object {
	o := object{}
	if len(a.Attributes) > 0 {
		_ = jsonv2.Unmarshal(a.Attributes, &o) // the stored attributes are always valid JSON
	}
	o["userName"] = a.UserName
	if a.ExternalID != "" {
		o["externalId"] = a.ExternalID
	}
	return o
}

// fill validates SCIM attributes and stores them in a SCIM user.
func fill(a *raftfsm.SCIMUser, idp *raftfsm.IdentityProvider, attributes object) error {
	rest, _ := assigned(attributes).(object)
	userName, ok := take(rest, "userName").(string)
	if !ok || !isValidName(userName) {
		return badRequest(invalidValue, "userName must be a non-empty string of at most %d bytes without control characters.", maxNameBytes)
	}
	externalID, err := externalIDOf(take(rest, "externalId"))
	if err != nil {
		return err
	}
	if active, said := boolean(take(rest, "active")); said {
		a.Active = active
	}
	a.Emails = emailsOf(rest)
	a.Attributes = nil
	if len(rest) > 0 {
		a.Attributes = []byte(canonicalJSON(rest))
	}
	if len(a.Attributes) > maxUserBytes {
		return errTooLarge()
	}
	a.IdP = idp.Name
	a.UserName = userName
	a.ExternalID = externalID
	a.User = userOf(idp, userName, externalID)
	return nil
}

// emailsOf returns the first valid email addresses among a user's attributes. The primary one comes first, because rules read it.
func emailsOf(attributes object) []string {
	var primary, others []string
	for _, v := range valuesOf(get(attributes, "emails")) {
		address, ok := v.(string)
		isPrimary := false
		if o, is := v.(object); is {
			address, ok = get(o, "value").(string)
			isPrimary, _ = boolean(get(o, "primary"))
		}
		switch {
		case !ok || !isValidName(address):
		case isPrimary:
			primary = append(primary, address)
		default:
			others = append(others, address)
		}
	}
	emails := slices.Concat(primary, others)
	return emails[:min(len(emails), raftfsm.MaxEmails)]
}

// externalIDOf validates the value of externalId, and returns "" if it is absent.
func externalIDOf(v any) (string, error) {
	id, ok := v.(string)
	if (v != nil && !ok) || !isValidName(id) {
		return "", badRequest(invalidValue, "externalId must be a string of at most %d bytes without control characters.", maxNameBytes)
	}
	return id, nil
}

// userOf returns the id of the user that a SCIM user belongs to, or "" if the attribute that holds the subject is not set.
func userOf(idp *raftfsm.IdentityProvider, userName, externalID string) string {
	subject := externalID
	if idp.ProvisionedSubject == "userName" {
		subject = userName
	}
	if subject == "" {
		return ""
	}
	return raftfsm.UserID(idp.Name, subject)
}

// user renders a stored SCIM user as a User resource, with at least the wanted attributes.
func (r *request) user(view raftfsm.View, a *raftfsm.SCIMUser, wanted selection) object {
	o := object{"userName": a.UserName, "externalId": a.ExternalID}
	if !wanted.within("id", "userName", "externalId", "active", "meta", "groups") {
		o = attributesOf(a)
	}
	if a.ExternalID == "" {
		delete(o, "externalId")
	}
	schemas := []any{userSchema}
	for _, name := range slices.Sorted(maps.Keys(o)) {
		if strings.HasPrefix(strings.ToLower(name), "urn:") {
			schemas = append(schemas, name)
		}
	}
	o["schemas"] = schemas
	o["id"] = a.ID
	o["active"] = a.Active
	if wanted.has("meta") {
		o["meta"] = r.metaOf(&a.Meta, "User", a.ID)
	}
	if wanted.has("groups") {
		in := []any{}
		for _, id := range a.Groups {
			if g, ok := view.Group(id); ok {
				in = append(in, object{"value": id, "display": g.Name, "$ref": r.location("Group", id), "type": "direct"})
			}
		}
		o["groups"] = in
	}
	return o
}
