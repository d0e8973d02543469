//go:build !linux && !darwin

package transport

import "time"

func socketRoundTrip(int) time.Duration { return 0 }
