package failure

import (
	"fmt"
	"strings"
)

// ListText returns the text of an error with one or more problems, in the format that clients know.
func ListText(problems ...string) string {
	text := "1 error occurred:"
	if len(problems) != 1 {
		text = fmt.Sprintf("%d errors occurred:", len(problems))
	}
	return text + "\n\t* " + strings.Join(problems, "\n\t* ") + "\n\n"
}
