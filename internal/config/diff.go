package config

import (
	"reflect"

	"github.com/ctl-sh/ctl/internal/config/schema"
)

// Diff compares the running configuration with a new one. It returns the changed keys that a reload
// applies, and those that need a restart, both in the order of the reference. An empty list equals
// a missing one.
func Diff(running, updated *Config) (reloadable, needRestart []string) {
	for _, k := range Schema().Keys() {
		if !k.HasField() || k.Kind == schema.Object || settingValuesEqual(k.Get(running), k.Get(updated)) {
			continue
		}
		if k.Reload {
			reloadable = append(reloadable, k.Path)
		} else {
			needRestart = append(needRestart, k.Path)
		}
	}
	return reloadable, needRestart
}

// WithReloadedSettings returns a copy of rt with the reloadable values of updated. Settings that need a restart keep
// their values.
func (rt *Runtime) WithReloadedSettings(updated *Runtime) *Runtime {
	c := *rt.Config
	for _, k := range Schema().Keys() {
		if k.HasField() && k.Reload {
			k.Copy(&c, updated.Config)
		}
	}
	next := *rt
	next.Config = &c
	return &next
}

func settingValuesEqual(a, b any) bool {
	va, vb := reflect.ValueOf(a), reflect.ValueOf(b)
	if k := va.Kind(); (k == reflect.Slice || k == reflect.Map) && va.Len() == 0 && vb.Len() == 0 {
		return true
	}
	return reflect.DeepEqual(a, b)
}
