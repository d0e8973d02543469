// Package staff describes the people of a company for benchmarks, and generates the state that they leave in a cluster.
package staff

import (
	"encoding/base64"
	"errors"
	"flag"
	"io"
)

// Sizes selects how large people's tokens, groups and tools are.
type Sizes int

const (
	// Small people have tokens of a few bytes, and only the group Everyone.
	Small Sizes = iota
	// Company is for access tokens of 1.5 kB, refresh tokens of 1 kB and 50 more groups.
	Company
)

// AddFlag adds the flag -sizes, whose default is Company.
func (s *Sizes) AddFlag(f *flag.FlagSet) {
	*s = Company
	f.Var(s, "sizes", "`company` for tokens of 1 to 1.5 kB and 50 groups for each person, or small")
}

// String implements flag.Value.
func (s Sizes) String() string { return [...]string{Small: "small", Company: "company"}[s] }

// Set implements flag.Value.
func (s *Sizes) Set(text string) error {
	for _, known := range []Sizes{Small, Company} {
		if text == known.String() {
			*s = known
			return nil
		}
	}
	return errors.New("the sizes are neither company nor small")
}

func (s Sizes) groupsEach() int { return [...]int{Small: 0, Company: 50}[s] }

// AccessToken returns an authorization server's access token.
func (s Sizes) AccessToken(random io.Reader) string {
	return randomText(random, [...]int{Small: 48, Company: 1500}[s])
}

// RefreshToken returns an authorization server's refresh token. HolderOf finds the person in it, so a server needs no record of it.
func (s Sizes) RefreshToken(random io.Reader, holder Person) string {
	return string(holder) + "." + randomText(random, [...]int{Small: 24, Company: 988}[s])
}

func randomText(random io.Reader, length int) string {
	data := make([]byte, length*3/4+1)
	_, _ = random.Read(data) // neither crypto/rand nor ChaCha8 fails
	return base64.RawURLEncoding.EncodeToString(data)[:length]
}
