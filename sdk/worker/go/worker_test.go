package main

import (
	"testing"

	"github.com/droverhq/drover/worker"
	"github.com/droverhq/drover/worker/workertest"
)

func TestReportsItsLoadAndHandsOff(t *testing.T) {
	kit := workertest.New(t, 12, worker.Config{Handle: handle})
	run := kit.Grant(1)
	run.WaitLoad("cost", 100)
	result := run.HandOff()
	if result.Reason != workertest.HandedOff || result.Err != nil {
		t.Fatalf("the handler has ended with %v", result)
	}
}

func TestStopsWhenTheLeaseExpires(t *testing.T) {
	kit := workertest.New(t, 12, worker.Config{Handle: handle})
	run := kit.Grant(1)
	kit.Expire()
	result := run.Wait()
	if result.Reason != workertest.Expired || result.Err != nil {
		t.Fatalf("the handler has ended with %v", result)
	}
}
