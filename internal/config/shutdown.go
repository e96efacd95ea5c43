package config

import "time"

const (
	autoDelay = "auto"
	// balancerDelay covers HAProxy's default of three checks, two seconds apart.
	balancerDelay = 7 * time.Second
)

// ShutdownTimes are the deadlines of the stages of a graceful shutdown.
type ShutdownTimes struct {
	Leave   time.Time // of leave_on_shutdown; the drain then hands off what is left
	Drain   time.Time
	Forward time.Time // of shutdown_delay
}

// shutdownReserve is the time that a later stage gets when an earlier one is cut short.
func shutdownReserve(c *Config) time.Duration { return min(c.ShutdownTimeout/4, 5*time.Second) }

// ShutdownTimesOf divides a shutdown that ends at a deadline. An interrupt, as by Ctrl-C, skips shutdown_delay.
func ShutdownTimesOf(c *Config, deadline time.Time, behindBalancer, interrupted bool) ShutdownTimes {
	reserve := shutdownReserve(c)
	delay, err := time.ParseDuration(c.ShutdownDelay)
	switch {
	case interrupted:
		delay = 0
	case err != nil && behindBalancer:
		delay = min(balancerDelay, c.ShutdownTimeout-reserve)
	}
	return ShutdownTimes{
		Leave:   deadline.Add(-2 * reserve),
		Drain:   deadline.Add(-reserve),
		Forward: deadline.Add(delay - c.ShutdownTimeout),
	}
}

func (k *checks) shutdown() {
	c := k.c
	if c.ShutdownDelay == "" || c.ShutdownDelay == autoDelay {
		return
	}
	delay, err := time.ParseDuration(c.ShutdownDelay)
	if most := c.ShutdownTimeout - shutdownReserve(c); err != nil || delay < 0 {
		k.add("shutdown_delay", `must be "auto" or a duration such as "10s"`)
	} else if delay > most {
		k.add("shutdown_delay", "is longer than the %s that shutdown_timeout (%s) leaves for it: raise that",
			most, c.ShutdownTimeout)
	}
}
