package main

import (
	"math"
	"slices"
	"strconv"
	"strings"
)

// The numbers of significant digits in the report. Digits before the decimal point are always printed.
const (
	figureDigits = 3
	ratioDigits  = 2
)

// decimals returns the number of decimal places with which x has the given number of significant digits.
func decimals(x float64, digits int) int {
	if x <= 0 {
		return 0
	}
	return max(0, digits-1-int(math.Floor(math.Log10(x))))
}

// round returns the value that format prints.
func round(x float64, digits int) float64 {
	scale := math.Pow10(decimals(x, digits))
	return math.Round(x*scale) / scale
}

// format returns x with the given number of significant digits, and with commas between thousands.
func format(x float64, digits int) string {
	x = round(x, digits)
	text := strconv.FormatFloat(x, 'f', decimals(x, digits), 64)
	integer, _, _ := strings.Cut(text, ".")
	for at := len(integer) - 3; at > 0; at -= 3 {
		text = text[:at] + "," + text[at:]
	}
	return text
}

func median(figures []float64) float64 {
	sorted := slices.Sorted(slices.Values(figures))
	return (sorted[(len(sorted)-1)/2] + sorted[len(sorted)/2]) / 2
}

func sum(figures []float64) (total float64) {
	for _, figure := range figures {
		total += figure
	}
	return total
}
