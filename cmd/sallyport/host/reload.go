package host

import (
	"errors"
	"maps"
	"reflect"
	"slices"
	"strings"
)

// Reload reads the host's file again and applies its servers. Unchanged servers keep their processes and sessions. A file with a mistake
// changes nothing. It must not be called concurrently.
func (h *Host) Reload() {
	err := h.reload()
	h.reloadFailed.Store(err != nil)
	if err != nil {
		h.log.Error("the host's file was not reloaded, so the earlier one stays in use", "error", err)
		return
	}
	h.log.Info("the host's file was reloaded")
}

func (h *Host) reload() error {
	c, err := Load(h.config.Path)
	if err != nil {
		return err
	}
	if len(c.Servers) == 0 {
		return errNoServers
	}
	// The servers of such a file may rely on the change, for example on isolation.
	if changed := changedSettings(h.config, c); len(changed) > 0 {
		return errors.New("only servers can change while the host runs: restart it to change " + strings.Join(changed, " and "))
	}
	for _, s := range h.Status() {
		if _, isKept := c.Servers[s.Name]; !isKept {
			h.RemoveServer(s.Name)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(c.Servers)) {
		err = errors.Join(err, h.SetServer(name, c.Servers[name]))
	}
	return err
}

// changedSettings returns the names of the settings that differ, other than servers.
func changedSettings(before, after Config) (names []string) {
	before.Servers, after.Servers = nil, nil
	for field, value := range reflect.ValueOf(before).Fields() {
		if !reflect.DeepEqual(value.Interface(), reflect.ValueOf(after).FieldByIndex(field.Index).Interface()) {
			name, _, _ := strings.Cut(field.Tag.Get("json"), ",")
			names = append(names, name)
		}
	}
	return names
}
