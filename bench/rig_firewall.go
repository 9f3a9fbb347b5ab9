package main

import (
	"context"
	"fmt"
	"math"
	"regexp"
	"strconv"
)

// The rules drop on input, because a drop on output gives the sender an error, which a real network does not. They
// count by protocol, and leave alone what clients send and receive.
const firewallRules = `table ip bench
delete table ip bench
table ip bench {
	chain input {
		type filter hook input priority 0
		iifname lo accept
		ip saddr ` + clientIP + ` accept
		ip protocol tcp counter comment "tcp sent"
		ip protocol udp counter comment "udp sent"
		%s drop
		ip protocol tcp counter comment "tcp passed"
		ip protocol udp counter comment "udp passed"
	}
}`

// dropPackets drops the packets between hosts that match an nftables expression, and resets the counters.
func dropPackets(ctx context.Context, hosts []host, match string) error {
	for _, h := range hosts {
		if _, err := h.run(ctx, fmt.Sprintf(firewallRules, match), "nft", "-f", "-"); err != nil {
			return err
		}
	}
	return nil
}

var packetCounter = regexp.MustCompile(`packets (\d+) bytes \d+ comment "(.+)"`)

// countPackets adds up the counters of all hosts, by their comments.
func countPackets(ctx context.Context, hosts []host) (map[string]float64, error) {
	counts := map[string]float64{}
	for _, h := range hosts {
		rules, err := h.run(ctx, "", "nft", "list", "table", "ip", "bench")
		if err != nil {
			return nil, err
		}
		for _, m := range packetCounter.FindAllStringSubmatch(rules, -1) {
			n, _ := strconv.ParseFloat(m[1], 64) // it is all digits
			counts[m[2]] += n
		}
	}
	return counts, nil
}

// plausibleLoss allows five standard deviations of the binomial distribution, and two packets for small samples and for
// those that arrive while the counters are read.
func plausibleLoss(sent, dropped, rate float64) bool {
	return math.Abs(dropped-sent*rate) <= 5*math.Sqrt(sent*rate*(1-rate))+2
}
