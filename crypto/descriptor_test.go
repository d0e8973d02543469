package crypto

import (
	"errors"
	"strings"
	"testing"
)

func TestSignatureOfANodeDescriptorCoversEveryField(t *testing.T) {
	authority, namesake := newTestAuthority(t), newTestAuthority(t)
	trust := newTestTrust(t, authority)
	good := Descriptor{Cluster: "c1", Node: "node-a", Role: RoleVoter, Region: "eu", URL: "https://a.example:8443", Index: 17}
	sig, err := authority.SignDescriptor(good)
	if err != nil {
		t.Fatal(err)
	}
	foreignSig, err := namesake.SignDescriptor(good)
	if err != nil {
		t.Fatal(err)
	}
	if err := trust.VerifyDescriptor(good, sig); err != nil {
		t.Error(err)
	}

	changed := func(change func(*Descriptor)) Descriptor {
		d := good
		change(&d)
		return d
	}
	tests := map[string]struct {
		descriptor Descriptor
		sig        []byte
	}{
		"another cluster":  {changed(func(d *Descriptor) { d.Cluster = "c2" }), sig},
		"another node":     {changed(func(d *Descriptor) { d.Node = "node-b" }), sig},
		"another role":     {changed(func(d *Descriptor) { d.Role = RoleEdge }), sig},
		"another region":   {changed(func(d *Descriptor) { d.Region = "us" }), sig},
		"no region":        {changed(func(d *Descriptor) { d.Region = "" }), sig},
		"another URL":      {changed(func(d *Descriptor) { d.URL = "https://b.example:8443" }), sig},
		"another index":    {changed(func(d *Descriptor) { d.Index++ }), sig},
		"shifted border":   {changed(func(d *Descriptor) { d.Region, d.URL = d.Region+"h", d.URL[1:] }), sig},
		"another CA's":     {good, foreignSig},
		"no signature":     {good, nil},
		"cut signature":    {good, sig[:len(sig)-1]},
		"longer signature": {good, append(sig[:len(sig):len(sig)], 0)},
	}
	for name, test := range tests {
		if err := trust.VerifyDescriptor(test.descriptor, test.sig); !errors.Is(err, ErrNotOfCluster) {
			t.Errorf("%s: %v, want ErrNotOfCluster", name, err)
		}
	}

	refused := map[string]struct {
		descriptor Descriptor
		message    string
	}{
		"another cluster": {changed(func(d *Descriptor) { d.Cluster = "c2" }), "this CA belongs to cluster"},
		"no node":         {changed(func(d *Descriptor) { d.Node = "" }), "node id"},
		"unknown role":    {changed(func(d *Descriptor) { d.Role = "owner" }), "role"},
		"long region":     {changed(func(d *Descriptor) { d.Region = strings.Repeat("r", maxRegionLen+1) }), "region"},
		"long URL":        {changed(func(d *Descriptor) { d.URL = strings.Repeat("u", maxURLLen+1) }), "URL"},
	}
	for name, test := range refused {
		if _, err := authority.SignDescriptor(test.descriptor); err == nil || !strings.Contains(err.Error(), test.message) {
			t.Errorf("%s: %v, want an error with %q", name, err, test.message)
		}
		if err := trust.VerifyDescriptor(test.descriptor, sig); err == nil {
			t.Errorf("%s: the signature verified, want an error", name)
		}
	}
}
