// Package lookup answers the questions about a state that several parts of the admin API have. Above all, it finds the user, token or
// credential that an administrator means by an address, a name or a hash.
package lookup
