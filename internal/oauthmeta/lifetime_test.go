package oauthmeta

import "testing"

func FuzzLifetimeIsWithinBounds(f *testing.F) {
	for _, seed := range []string{"3600", "0.5", "-1", "NaN", "Inf", "1e300", "<nil>"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		if got := Lifetime(text); got < 0 || got > MaxLifetime {
			t.Errorf("Lifetime(%q) = %s, want 0 to %s", text, got, MaxLifetime)
		}
	})
}
