package profile

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/sallyport-gateway/sallyport/crypto"
)

// Gateway summarizes what the profile stores for one gateway.
type Gateway struct {
	Address string `json:"address"`
	// Current marks the gateway that commands use by default.
	Current    bool     `json:"current"`
	AdminToken bool     `json:"adminToken"`
	Endpoints  []string `json:"endpoints,omitempty"`
}

// Gateways lists the profile's gateways, sorted by address.
func (p Profile) Gateways() []Gateway {
	current, _ := Origin(p.file.Addr) // empty if the profile has no default address
	list := []Gateway{}
	for _, origin := range slices.Sorted(maps.Keys(p.file.Nodes)) {
		node := p.file.Nodes[origin]
		list = append(list, Gateway{
			Address: origin, Current: origin == current, AdminToken: node.Tokens[crypto.AdminToken] != "",
			Endpoints: slices.Sorted(maps.Keys(node.Endpoints)),
		})
	}
	return list
}

// Use makes a known gateway the current one. https:// may be left out.
func (p *Profile) Use(address string) error {
	if !strings.Contains(address, "://") {
		address = "https://" + address
	}
	origin, err := Origin(address)
	if err != nil {
		return err
	}
	if _, known := p.file.Nodes[origin]; !known {
		return fmt.Errorf("there is no profile for %s: run `sallyport login %[1]s`, or see `sallyport profile list`", origin)
	}
	return p.SaveAddr(origin)
}
