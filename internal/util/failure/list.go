package failure

import (
	"fmt"
	"strings"
)

// FormatErrorList formats one or more problems as a single error message, in the format that clients expect.
func FormatErrorList(problems ...string) string {
	text := "1 error occurred:"
	if len(problems) != 1 {
		text = fmt.Sprintf("%d errors occurred:", len(problems))
	}
	return text + "\n\t* " + strings.Join(problems, "\n\t* ") + "\n\n"
}
