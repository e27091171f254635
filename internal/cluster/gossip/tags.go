package gossip

import "maps"

// localTags holds the gossip tags of this agent.
type localTags struct {
	members *membership

	// changing (size 1) is full during a change, and guards the fields below. It is not a mutex, because
	// a change lasts seconds and the fake time of tests stops while a goroutine waits for a mutex.
	changing chan struct{}
	current  map[string]string
	stopped  bool
}

func newLocalTags(members *membership, initial map[string]string) *localTags {
	return &localTags{members: members, changing: make(chan struct{}, 1), current: initial}
}

// get returns a copy of the tags.
func (t *localTags) get() map[string]string {
	t.changing <- struct{}{}
	defer func() { <-t.changing }()
	return maps.Clone(t.current)
}

// stopPublishing waits for a change in progress; later changes are only stored. Call it before serf shuts down, because
// memberlist then no longer sends a change but still waits 5 s for that.
func (t *localTags) stopPublishing() {
	t.changing <- struct{}{}
	defer func() { <-t.changing }()
	t.stopped = true
}

// mergeAndPublish implements [Pool.SetTags].
func (t *localTags) mergeAndPublish(change map[string]string) error {
	t.changing <- struct{}{}
	defer func() { <-t.changing }()
	next := maps.Clone(t.current)
	for k, v := range change {
		if v == "" && k != tagSegment { // agents of Consul send the segment even if it is empty
			delete(next, k)
		} else {
			next[k] = v
		}
	}
	if maps.Equal(next, t.current) {
		return nil
	}
	t.current = next
	s := t.members.session.Load()
	if s == nil || t.stopped {
		return nil
	}
	return s.serf.SetTags(maps.Clone(next))
}
