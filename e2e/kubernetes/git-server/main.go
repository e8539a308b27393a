// Serves the Git repositories of the current folder over HTTP, read-only.
//
// usage: git-server ADDRESS
package main

import (
	"log"
	"net/http"
	"net/http/cgi"
	"os"
)

func main() {
	folder, err := os.Getwd()
	if err != nil {
		log.Fatal(err)
	}
	log.Fatal(http.ListenAndServe(os.Args[1], &cgi.Handler{
		Path: "/usr/bin/env",
		Args: []string{"git", "http-backend"},
		Env:  []string{"GIT_PROJECT_ROOT=" + folder, "GIT_HTTP_EXPORT_ALL=1"},
	}))
}
