package config

import "testing"

func TestSizeSettingsRequireABinaryUnitSuchAsMiB(t *testing.T) {
	for text, want := range map[string]Size{"0": 0, "64MiB": 64 << 20, "512Mi": 512 << 20, "2GiB": 2 << 30, "1Gi": 1 << 30} {
		var got Size
		if err := got.Set(text); err != nil || got != want {
			t.Errorf("%q is %d bytes (error %v), want %d", text, got, err, want)
		}
	}
	for _, text := range []string{"", "512", "512MB", "1.5GiB", "-1MiB", "MiB", "99999999999GiB"} {
		if err := new(Size).Set(text); err == nil {
			t.Errorf("%q was accepted", text)
		}
	}
}

func FuzzSize(f *testing.F) {
	f.Add("512MiB")
	f.Add("4294967295Gi")
	f.Fuzz(func(t *testing.T, text string) {
		var size Size
		if size.Set(text) == nil && (size < 0 || size%(1<<20) != 0) {
			t.Errorf("%q is %d bytes, want whole mebibytes", text, size)
		}
	})
}
