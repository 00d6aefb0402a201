// Package openapi checks the OpenAPI document in api/openapi against the routes, handlers and Go types that it describes.
// It contains only tests.
package openapi
