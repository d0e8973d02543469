package keyrings

import (
	"maps"
	"slices"
	"testing"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestUpstreamsRegionListLimitsWhichRegionsMayDecryptItsCredentials(t *testing.T) {
	for _, c := range []struct {
		regions []string
		region  string
		want    bool
	}{
		{nil, "eu", true},
		{[]string{}, "eu", true},
		{[]string{"eu"}, "eu", true},
		{[]string{"us", "eu"}, "eu", true},
		{[]string{"us"}, "eu", false},
		{[]string{""}, "eu", false},
		{[]string{"eu-west"}, "eu", false},
	} {
		if got := MayOpen(c.regions, c.region); got != c.want {
			t.Errorf("MayOpen(%q, %q) = %v, want %v", c.regions, c.region, got, c.want)
		}
	}
}

func TestCredentialIsEncryptedOnceForEachAllowedRegion(t *testing.T) {
	f := newFixture(t)
	f.join("e-us", raftfsm.RoleEdge, "us")
	f.join("e-eu", raftfsm.RoleEdge, "eu")
	f.join("v-ap", raftfsm.RoleVoter, "ap")
	b := crypto.Binding{Kind: "credential", ID: "x", Generation: 2}
	for _, c := range []struct {
		regions, copies []string
		openedBy        []string
	}{
		{nil, []string{"ap", "eu", "us"}, []string{"e-eu", "e-us", "v-ap", "v1"}},
		{[]string{"eu"}, []string{"eu"}, []string{"e-eu", "v-ap", "v1"}},
		{[]string{"us", "us"}, []string{"us"}, []string{"e-us", "v-ap", "v1"}},
		{[]string{"us", "mars"}, []string{"us"}, []string{"e-us", "v-ap", "v1"}},
	} {
		sealed, err := f.helds["v1"].SealFor(c.regions, crypto.SecretString("s"), b)
		if err != nil {
			t.Fatal(err)
		}
		wantStrings(t, "copies", slices.Sorted(maps.Keys(sealed)), c.copies...)
		var openedBy []string
		for _, node := range slices.Sorted(maps.Keys(f.helds)) {
			secret, err := f.helds[node].OpenHere(sealed, b)
			if err != nil {
				wantErr(t, err, ErrNotHeld)
				continue
			}
			if secret.ExposeString() != "s" {
				t.Errorf("node %s opens the value as %q, want \"s\"", node, secret.ExposeString())
			}
			openedBy = append(openedBy, node)
		}
		wantStrings(t, "opened by", openedBy, c.openedBy...)
	}
	_, err := f.helds["v1"].SealFor([]string{"mars"}, crypto.SecretString("s"), b)
	wantErr(t, err, ErrNoRegion)
	_, err = f.helds["e-us"].SealFor(nil, crypto.SecretString("s"), b)
	wantErr(t, err, ErrNotHeld)
	_, err = f.helds["v1"].OpenHere(nil, b)
	wantErr(t, err, ErrNotHeld)
}

func TestNodePrefersToDecryptItsOwnRegionsCopyOfACredential(t *testing.T) {
	f := newFixture(t)
	f.join("e-us", raftfsm.RoleEdge, "us")
	b := crypto.Binding{Kind: "credential", ID: "x", Generation: 2}
	sealed := map[string][]byte{}
	for region, value := range map[string]string{"eu": "from eu", "us": "from us"} {
		one, err := f.helds["v1"].SealFor([]string{region}, crypto.SecretString(value), b)
		if err != nil {
			t.Fatal(err)
		}
		sealed[region] = one[region]
	}
	opened := func(node string) string {
		t.Helper()
		secret, err := f.helds[node].OpenHere(sealed, b)
		if err != nil {
			t.Fatal(err)
		}
		return secret.ExposeString()
	}
	if got := opened("v1"); got != "from eu" {
		t.Errorf("the voter in eu opens the copy %s, want its own region's", got)
	}
	sealed["eu"] = flipLast(sealed["eu"])
	if got := opened("v1"); got != "from us" {
		t.Errorf("with a corrupt copy the voter in eu opens the copy %s, want the one from us", got)
	}
	sealed["us"] = flipHead(sealed["us"])
	for _, node := range []string{"v1", "e-us"} {
		_, err := f.helds[node].OpenHere(sealed, b)
		wantErr(t, err, crypto.ErrNotOpened)
	}
	// Put the ciphertext for region "eu" in the place of that for "us". The edge in "us" must be unable to decrypt it.
	sealed["us"], sealed["eu"] = sealed["eu"], nil
	_, err := f.helds["e-us"].OpenHere(sealed, b)
	wantErr(t, err, crypto.ErrNotOpened)
}

func BenchmarkOpenHere(b *testing.B) {
	f := newFixture(b)
	bind := crypto.Binding{Kind: "credential", ID: "x", Generation: 2}
	sealed, err := f.helds["v1"].SealFor(nil, crypto.SecretString("a token of usual length, more or less"), bind)
	if err != nil {
		b.Fatal(err)
	}
	for b.Loop() {
		if _, err := f.helds["v1"].OpenHere(sealed, bind); err != nil {
			b.Fatal(err)
		}
	}
}
