package main

import (
	"testing"
	"time"
)

func TestGitVersionsMapToFileAndPackageVersions(t *testing.T) {
	for _, test := range []struct{ described, file, packaged string }{
		{"abc1234", "abc1234", "0.0.0+20260102030405.abc1234"},
		{"1234567-dirty", "1234567-dirty", "0.0.0+20260102030405.1234567.dirty"},
		{"1.2.3-gabc12345", "1.2.3-gabc12345", "1.2.3+20260102030405.gabc12345"},
		{"1.2.3-g12345678-dirty", "1.2.3-g12345678-dirty", "1.2.3+20260102030405.g12345678.dirty"},
		{"v1.2.3-rc.1", "1.2.3-rc.1", "1.2.3~rc.1"},
		{"v1.2.3-rc.1-4-gabc1234", "1.2.3-rc.1-4-gabc1234", "1.2.3~rc.1+4.gabc1234"},
		{"v1.2.3", "1.2.3", "1.2.3"},
		{"v1.2.3-dirty", "1.2.3-dirty", "1.2.3+0.dirty"},
		{"v1.2.3-4-gabc1234-dirty", "1.2.3-4-gabc1234-dirty", "1.2.3+4.gabc1234.dirty"},
	} {
		file, err := parseVersion(test.described)
		packaged := packageVersion(file, time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC))
		if err != nil || file != test.file || packaged != test.packaged {
			t.Errorf("%s gives %s and %s (%v), want %s and %s", test.described, file, packaged, err, test.file, test.packaged)
		}
	}
	for _, version := range []string{"", "release/1", "1.2.3+build", "-1"} {
		if _, err := parseVersion(version); err == nil {
			t.Errorf("parseVersion accepted the invalid version %q", version)
		}
	}
}
