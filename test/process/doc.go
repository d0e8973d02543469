// Package process tests the sallyport command from outside. The tests run nodes and commands as processes, send them signals, kill them,
// corrupt their files and fill their disks. The test binary is also the command, so nothing has to be built first.
//
// The tests with the build tag wine run the client commands for Windows: see make test-windows.
package process
