package person

// Traded holds the claims that the gateway copies from an identity provider's token into the access token that it issues in exchange. It
// is zero in every other token. The JSON names are claims of signed tokens, which nodes of the previous release read too.
type Traded struct {
	Names

	// Groups is nil unless the token lists all groups. It is empty for a user without groups.
	Groups []string `json:"groups,omitzero"`
	// GroupsDigest identifies the groups, and GroupsInRules lists those that a rule names. They stand in for Groups if that is left out.
	GroupsDigest  string   `json:"groups_digest,omitempty"`
	GroupsInRules []string `json:"groups_in_rules,omitempty"`
	// GroupsOmitted is set if the token had no room even for GroupsInRules.
	GroupsOmitted bool `json:"groups_omitted,omitempty"`
	// GroupsUnknown is set if the claim was invalid, or if the provider said that the user has too many groups for its token.
	GroupsUnknown bool `json:"groups_unknown,omitempty"`

	Attributes map[string]string `json:"attributes,omitempty"`
	// AttributesOmitted is set if the provider's token may have had more attributes.
	AttributesOmitted bool `json:"attributes_omitted,omitempty"`
	// IsOfAccessToken is set if the provider's token was an access token that the gateway would also have accepted directly, and not an ID
	// token or an assertion.
	IsOfAccessToken bool `json:"of_access_token,omitempty"`
}

// Names are the claims by which a token's user is matched with SCIM records and other users. Blocks and revocations follow them.
type Names struct {
	Sub   string `json:"provider_sub,omitempty"`
	Login string `json:"login,omitempty"`
	Email string `json:"email,omitempty"`
	// EmailUnverified is set if the provider says that it has not verified Email.
	EmailUnverified bool `json:"email_unverified,omitempty"`
}

// Forms returns the ways to write the claims into a token, the most complete first. Each says what it leaves out.
func (t Traded) Forms() []Traded {
	forms := []Traded{t}
	if t.Groups != nil {
		listed, digested := t, t
		listed.GroupsDigest, listed.GroupsInRules = "", nil
		digested.Groups = nil
		forms = []Traded{listed, digested}
	}
	if len(t.Attributes) > 0 {
		for _, form := range forms {
			form.Attributes, form.AttributesOmitted = nil, true
			forms = append(forms, form)
		}
	}
	return forms
}

// Shortest returns the form for a token that has no room for any of Forms.
func (t Traded) Shortest() Traded {
	forms := t.Forms()
	shortest := forms[len(forms)-1]
	shortest.GroupsOmitted = shortest.GroupsOmitted || len(shortest.GroupsInRules) > 0
	shortest.GroupsInRules = nil
	return shortest
}
