package demo

import (
	"context"
	"time"

	"github.com/ctl-sh/ctl/internal/util/backoff"
	"github.com/hashicorp/consul/api"
)

// task is work of a service that only one of its instances may do at a time: the one that holds the lock.
type task struct {
	service, key string
	on           []node
}

var tasks = []task{
	{"inventory", "locks/inventory/stocktaking", []node{app1, app2}},
	{"mail", "locks/mail/newsletter", []node{app1}},
}

const (
	// lockDelay is the time for which a lock that was broken stays free: long enough to see it.
	lockDelay = 5 * time.Second
	// lockPause is the pause before an instance tries again to lock a key after an error.
	lockPause = time.Second
)

// hold locks the key of a task for the instance on a node, again after each loss, until ctx ends.
func (t task) hold(ctx context.Context, on node) {
	client, err := api.NewClient(&api.Config{Address: on.url(), Token: "none"}) // without a timeout, because it waits for changes
	for err == nil && ctx.Err() == nil {
		var lock *api.Lock
		lock, err = client.LockOpts(&api.LockOptions{Key: t.key, Value: []byte(on.name), SessionName: t.service, LockDelay: lockDelay, MonitorRetries: 3})
		if err != nil {
			return // the options are constant
		}
		lost, failed := lock.Lock(ctx.Done())
		if failed != nil || lost == nil {
			backoff.Sleep(ctx, lockPause)
			continue
		}
		select {
		case <-lost:
		case <-ctx.Done():
		}
		_ = lock.Unlock() // ends the session; the lock may be lost already
	}
}
