package node

import (
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/droverhq/drover/internal/testkit/bubble"
	"github.com/droverhq/drover/sharding"
)

var balanceRooms = flag.Bool("rooms.balance", false, "run the TestBalancedRooms tests, which take a minute or two")

// startBalancedRooms starts three nodes whose rooms are placed by builtin:balanced.
func startBalancedRooms(t *testing.T, change func(*Type)) (*simulation, *simRooms) {
	if !*balanceRooms {
		t.Skip("needs -rooms.balance")
	}
	return startRooms(t, func(room *Type) {
		room.Shards, room.Strategy, room.Budget, room.Place = 60, "builtin:balanced", time.Minute, "eager"
		if change != nil {
			change(room)
		}
	})
}

// epochs returns a sum that grows with each move.
func (r *simRooms) epochs() (sum sharding.Epoch) {
	for key := range 1000 {
		sum += r.s.machines[0].process.Load().data.Locate(simRoomType, fmt.Sprint(key)).Epoch
	}
	return sum
}

// call repeats a request for each of so many keys, with a pause after each response.
func (r *simRooms) call(keys int, path string, pause time.Duration) {
	for key := range keys {
		go func() {
			for via := key; sleepIn(r.s.ctx, pause/2+time.Duration(via*7919%100)*pause/100); via++ {
				res, err := r.client.Get(proxyURL(via%3, fmt.Sprint("/rooms/", key, path)))
				if err == nil {
					res.Body.Close()
				}
			}
		}()
	}
}

func serverOf(req *http.Request) string {
	return req.Context().Value(http.LocalAddrContextKey).(fmt.Stringer).String()
}

func TestBalancedRoomsStayUnderLongPolls(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s, r := startBalancedRooms(t, nil)
		r.mux.HandleFunc("/rooms/{key}/poll", func(_ http.ResponseWriter, req *http.Request) {
			sleepIn(req.Context(), min(time.Duration(rand.ExpFloat64()*10e9), 25*time.Second))
		})
		r.call(120, "/poll", 10*time.Millisecond)
		before := r.epochs()
		s.sleep(30 * time.Minute)
		assert.Equal(t, before, r.epochs())
	})
}

func TestBalancedRoomsLeaveASlowServer(t *testing.T) {
	for _, moveWait := range []time.Duration{0, time.Minute} {
		bubble.Run(t, moveWait.String(), func(t *testing.T) { testLeaveASlowServer(t, moveWait) })
	}
}

func testLeaveASlowServer(t *testing.T, moveWait time.Duration) {
	s, r := startBalancedRooms(t, func(room *Type) { room.Proxy.MoveWait = moveWait })
	queue := make(chan struct{}, 1)
	work := func(d time.Duration) http.HandlerFunc {
		return func(_ http.ResponseWriter, req *http.Request) {
			if serverOf(req) == simAddress(0, serverPort) {
				queue <- struct{}{}
				bubble.Sleep(d)
				<-queue
			}
		}
	}
	r.mux.HandleFunc("/{$}", work(0))
	r.mux.HandleFunc("/rooms/{key}/work", work(100*time.Millisecond))
	r.mux.HandleFunc("/rooms/{key}/poll", func(_ http.ResponseWriter, req *http.Request) {
		sleepIn(req.Context(), 20*time.Second)
	})
	r.call(60, "/work", time.Second)
	r.call(60, "/poll", time.Second)
	s.sleep(70*time.Second + 2*moveWait) // two rounds of moves may wait for the long polls
	for range 18 {                       // the keys do not return
		slow := r.strategyInput().Nodes[0].Load
		assert.InDelta(t, 400_000, slow.Busy.Value, 200_000)
		assert.Less(t, slow.Delay.Value, uint64(200_000), "µs")
		s.sleep(10 * time.Second)
	}
}

// Each room has one listener, who gets as many bytes as the room's 1 to 100 members would.
func TestBalancedRoomsEvenOutAMetric(t *testing.T) {
	for _, metric := range []string{"sent", "members"} {
		bubble.Run(t, metric, func(t *testing.T) {
			s, r := startBalancedRooms(t, func(room *Type) {
				room.Load.URL, room.Load.Metrics = room.URL+"/load", []string{"members"}
				room.Config = map[string]any{"traffic": metric}
			})
			var servers sync.Map // by key
			var failing atomic.Bool
			members := make([]int, 90)
			r.mux.HandleFunc("/load", func(w http.ResponseWriter, req *http.Request) {
				if failing.Load() {
					w.WriteHeader(http.StatusInternalServerError)
				}
				fmt.Fprint(w, `{"keys": {"": {}`)
				for key, n := range members {
					if at, _ := servers.Load(fmt.Sprint(key)); at == serverOf(req) {
						fmt.Fprintf(w, `, "%d": {"members": %d}`, key, n)
					}
				}
				fmt.Fprint(w, "}}")
			})
			r.mux.HandleFunc("/rooms/{key}/feed/{members}", func(w http.ResponseWriter, req *http.Request) {
				servers.Store(req.PathValue("key"), serverOf(req))
				w.Header().Set("Content-Type", "text/event-stream")
				for sleepIn(req.Context(), 500*time.Millisecond+rand.N(time.Second)) {
					fmt.Fprintf(w, "%"+req.PathValue("members")+"0s", "")
					w.(http.Flusher).Flush()
				}
			})
			for key := range members {
				members[key] = 1 + key%20
				if s.machines[0].process.Load().data.Locate(simRoomType, fmt.Sprint(key)).Owner.Node == "a" {
					members[key] = 100 - key%50
				}
			}
			for key, n := range members {
				go func() {
					for via := key; sleepIn(s.ctx, time.Second); via++ {
						res, err := r.client.Get(proxyURL(via%3, fmt.Sprint("/rooms/", key, "/feed/", n)))
						if err == nil {
							io.Copy(io.Discard, res.Body)
							res.Body.Close()
						}
					}
				}()
			}
			s.sleep(4 * time.Minute)
			byServer, total := map[any]int{}, 0
			for key, n := range members {
				at, _ := servers.Load(fmt.Sprint(key))
				byServer[at], total = byServer[at]+n, total+n
			}
			t.Log(byServer)
			for _, n := range byServer {
				assert.InEpsilon(t, total/3, n, 0.1)
			}

			before := r.epochs()
			leader := slices.IndexFunc(s.machines, (*simMachine).leads)
			assert.NoError(t, s.machines[leader].process.Load().raft.TransferLeadership(s.ctx))
			s.sleep(time.Minute)
			assert.False(t, s.machines[leader].leads())
			failing.Store(true)
			s.sleep(time.Minute)
			failing.Store(false)
			s.sleep(8 * time.Minute)
			assert.Equal(t, before, r.epochs())
		})
	}
}
