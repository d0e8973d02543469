package bridge

import (
	"encoding/pem"

	"github.com/sallyport-gateway/sallyport/crypto"
)

// verifier checks a node record against the CA of a cluster.
type verifier interface {
	VerifyDescriptor(d crypto.Descriptor, signature []byte) error
}

// authorities is a set of cluster CAs. A signature from any of them is accepted.
type authorities []*crypto.Trust

// clusterCAs returns the cluster CAs in a PEM bundle. Other certificates are ignored, because they sign no node records.
func clusterCAs(bundle []byte) (found authorities) {
	for block, rest := pem.Decode(bundle); block != nil; block, rest = pem.Decode(rest) {
		if trust, err := crypto.NewTrust(pem.EncodeToMemory(block)); err == nil {
			found = append(found, trust)
		}
	}
	return found
}

// VerifyDescriptor implements verifier.
func (a authorities) VerifyDescriptor(d crypto.Descriptor, signature []byte) error {
	err := crypto.ErrNotOfCluster
	for _, trust := range a {
		if err = trust.VerifyDescriptor(d, signature); err == nil {
			return nil
		}
	}
	return err
}
