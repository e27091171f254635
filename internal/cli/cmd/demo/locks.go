package demo

import (
	"context"
	"time"

	"github.com/ctl-sh/ctl/internal/util/backoff"
	"github.com/hashicorp/consul/api"
)

// lockTask is a job that only the service instance holding the lock may run.
type lockTask struct {
	service, key string
	nodes        []node
}

var lockTasks = []lockTask{
	{"inventory", "locks/inventory/stocktaking", []node{app1, app2}},
	{"mail", "locks/mail/newsletter", []node{app1}},
}

const (
	// lockDelay is how long a broken lock stays free: long enough to see it.
	lockDelay = 5 * time.Second
	// lockRetryDelay is the delay before an instance retries the lock after an error.
	lockRetryDelay = time.Second
)

// keepAcquiringLock acquires the task's lock for the instance on target and reacquires it after each loss, until ctx is
// done.
func (t lockTask) keepAcquiringLock(ctx context.Context, target node) {
	client, err := api.NewClient(&api.Config{Address: target.httpURL(), Token: "none"}) // no timeout, because it makes blocking queries
	for err == nil && ctx.Err() == nil {
		var lock *api.Lock
		lock, err = client.LockOpts(&api.LockOptions{Key: t.key, Value: []byte(target.name), SessionName: t.service, LockDelay: lockDelay, MonitorRetries: 3})
		if err != nil {
			return // the options are constant
		}
		lost, lockErr := lock.Lock(ctx.Done())
		if lockErr != nil || lost == nil {
			backoff.Sleep(ctx, lockRetryDelay)
			continue
		}
		select {
		case <-lost:
		case <-ctx.Done():
		}
		_ = lock.Unlock() // destroys the session; the lock may already be lost
	}
}
