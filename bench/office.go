package main

import (
	"context"
	"runtime/debug"
	"time"

	"github.com/sallyport-gateway/sallyport/bench/peer"
	"github.com/sallyport-gateway/sallyport/bench/staff"
)

// startOffice starts three voters in front of an office, with so many generated people. close stops it all, also after an error.
func (t *trio) startOffice(ctx context.Context, o peer.Options, program string, c peer.OfficeConfig, people int) (*peer.Office, error) {
	first, err := peer.StartEmptyGateway(ctx, o, program)
	if err != nil {
		return nil, err
	}
	t.add(first)
	office, err := peer.StartOffice(ctx, first, c)
	if err != nil {
		return nil, err
	}
	t.stop = append(t.stop, office.Close)
	if people > 0 {
		if _, err := generatePeople(ctx, first, people, c.TokenLifetime); err != nil {
			return nil, err
		}
		if err := first.Start(ctx); err != nil {
			return nil, err
		}
	}
	return office, t.grow(ctx)
}

// generatePeople stops the only node of an office's cluster, and adds people to its state.
func generatePeople(ctx context.Context, n *peer.Gateway, people int, tokenLifetime time.Duration) (firstDue time.Time, _ error) {
	defer debug.FreeOSMemory() // the nodes need the memory
	copied, err := copyState(ctx, n)
	if err != nil {
		return time.Time{}, err
	}
	if err := n.Stop(); err != nil {
		return time.Time{}, err
	}
	if err := staff.Generate(ctx, copied.state, staff.Config{
		People: people, Sizes: staff.Company, TokenLifetime: tokenLifetime, Now: time.Now, Region: copied.region, Seal: copied.seal,
	}); err != nil {
		return time.Time{}, err
	}
	return time.Now(), installSnapshot(n.Data(), copied.state)
}
