package raftfsm

import "strings"

// stringPool lets records share the strings that most of them repeat, such as groups and issuers. Decoding gives each record its own
// copies, which would be half of the objects in a node's heap. The zero value is ready for use by one goroutine.
type stringPool struct {
	known map[string]string
	bytes int
}

const (
	// maxPoolBytes bounds the memory of strings that no record uses any more. A full pool starts again, which costs one more copy of each.
	maxPoolBytes = 8 << 20
	// poolEntryBytes is the approximate size of an entry without its string.
	poolEntryBytes = 48
)

func (p *stringPool) share(fields ...*string) {
	for _, field := range fields {
		if known, ok := p.known[*field]; ok {
			*field = known
			continue
		}
		if p.known == nil || p.bytes > maxPoolBytes {
			*p = stringPool{known: map[string]string{}}
		}
		p.known[*field] = *field
		p.bytes += len(*field) + poolEntryBytes
	}
}

func (p *stringPool) shareList(list []string) {
	for i := range list {
		p.share(&list[i])
	}
}

// shareSuffix makes a field refer to the end of its record's id, if it repeats that.
func shareSuffix(field *string, id string) {
	if strings.HasSuffix(id, *field) {
		*field = id[len(id)-len(*field):]
	}
}

// repetitive is a record or a command with strings that are worth sharing. shareStrings writes to its receiver, so it may only be called
// right after decoding, before a reader can see the value.
type repetitive interface{ shareStrings(*stringPool) }

func (r *Credential) shareStrings(p *stringPool) {
	p.share(&r.Upstream, (*string)(&r.Grant), (*string)(&r.State), &r.Scheme, &r.Header, &r.Scope)
	p.share(&r.Issuer, &r.TokenURL, &r.RevocationURL, &r.ClientID, &r.Resource)
	shareSuffix(&r.Subject, r.ID)
}

func (u *User) shareStrings(p *stringPool) {
	p.share(&u.IdP)
	p.shareList(u.Groups)
	shareSuffix(&u.Subject, u.ID)
}

func (a *SCIMUser) shareStrings(p *stringPool) {
	p.share(&a.IdP)
	p.shareList(a.Groups)
	p.shareList(a.DeletedGroups)
}

func (a *Authorization) shareStrings(p *stringPool) {
	p.share(&a.ClientName, &a.Agent, &a.Resource)
	p.shareList(a.Scopes)
}

func (c *PutSession) shareStrings(p *stringPool) {
	c.User.shareStrings(p)
	if c.Identity != nil {
		c.Identity.shareStrings(p)
	}
}

// shareStrings covers the fields that ConnectCredential copies from the flow.
func (c *PutFlow) shareStrings(p *stringPool) {
	p.share(&c.Flow.Issuer, &c.Flow.TokenURL, &c.Flow.RevocationURL, &c.Flow.ClientID, &c.Flow.Resource)
}

func (c *CompleteRefresh) shareStrings(p *stringPool) {
	if c.Renewed != nil {
		p.share(&c.Renewed.Scope)
	}
}

func (c *PutUser) shareStrings(p *stringPool)           { c.User.shareStrings(p) }
func (c *UpdateUserClaims) shareStrings(p *stringPool)  { p.shareList(c.Groups) }
func (c *PutSCIMUser) shareStrings(p *stringPool)       { c.SCIMUser.shareStrings(p) }
func (c *PutCredential) shareStrings(p *stringPool)     { c.Credential.shareStrings(p) }
func (c *ConnectCredential) shareStrings(p *stringPool) { c.Credential.shareStrings(p) }
func (c *PutCode) shareStrings(p *stringPool)           { c.Code.Authorization.shareStrings(p) }

func (s *ServerSession) shareStrings(p *stringPool) {
	p.share(&s.Agent, &s.User, &s.Upstream, &s.Holder, &s.Region)
}

func (c *PutServerSessions) shareStrings(p *stringPool) {
	for i := range c.Sessions {
		c.Sessions[i].shareStrings(p)
	}
}
