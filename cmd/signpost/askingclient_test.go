package main

import (
	"bytes"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

type slowAnswer time.Duration

func (s slowAnswer) RoundTrip(*http.Request) (*http.Response, error) {
	time.Sleep(time.Duration(s))
	return &http.Response{StatusCode: http.StatusOK, Body: http.NoBody}, nil
}

func TestCommandNamesServerItWaitsFor(t *testing.T) {
	for after, says := range map[time.Duration]int{time.Second: 0, 20 * time.Second: 1} {
		synctest.Test(t, func(t *testing.T) {
			var said bytes.Buffer
			hc := http.Client{Transport: &askingTransport{RoundTripper: slowAnswer(after), to: &said}}
			for range 2 {
				resp, err := hc.Get("http://127.0.0.1:3102/signpost/v1/pool?x=y")
				if err != nil {
					t.Fatal(err)
				}
				resp.Body.Close()
			}
			synctest.Wait() // waits for the timer that prints the message
			if got := strings.Count(said.String(), "waiting for http://127.0.0.1:3102, which"); got != says {
				t.Errorf("an answer after %v: said %d times: %q", after, got, &said)
			}
		})
	}
}
