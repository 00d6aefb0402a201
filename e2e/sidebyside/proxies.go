package main

import (
	"context"
	"fmt"
	"os"
	"strings"
)

// The configurations of the proxies, in which the first argument is the address to listen on, the second the file with the certificate and
// its key, and the third the address of the index. Each proxy is a single process, so that all of its CPU time is counted.
const (
	haproxyConfig = `defaults
  mode http
  timeout connect 10s
  timeout client 1m
  timeout server 1m
listen index
  bind %s ssl crt %s alpn h2,http/1.1
  http-reuse always
  server index %s
`
	nginxConfig = `daemon off;
master_process off;
pid nginx.pid;
events {}
http {
  access_log off;
  client_body_temp_path .;
  proxy_temp_path .;
  fastcgi_temp_path .;
  uwsgi_temp_path .;
  scgi_temp_path .;
  upstream index { server %[3]s; keepalive 128; }
  server {
    listen %[1]s ssl http2;
    ssl_protocols TLSv1.2 TLSv1.3;
    ssl_certificate %[2]s;
    ssl_certificate_key %[2]s;
    location / { proxy_pass http://index; proxy_http_version 1.1; proxy_set_header Connection ""; }
  }
}
`
)

// startProxy starts haproxy or nginx to terminate TLS for the system's first lookup port, which it replaces.
func (s *system) startProxy(ctx context.Context, program, keyPair string) error {
	ports, err := freePorts(1)
	if err != nil {
		return err
	}
	listen := fmt.Sprint("127.0.0.1:", ports[0])
	file := s.data(program + ".conf")
	config, args := haproxyConfig, []string{"-f", file}
	if program == "nginx" {
		config, args = nginxConfig, []string{"-p", s.data(""), "-e", "stderr", "-c", file}
	}
	if err := os.WriteFile(file, fmt.Appendf(nil, config, listen, keyPair, strings.TrimPrefix(s.find[0], "http://")), 0o600); err != nil {
		return err
	}
	s.find = []string{"https://" + listen}
	return s.startServer(ctx, s.find[0], program, program, args...)
}
