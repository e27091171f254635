package completion

import (
	"bytes"
	"errors"
	"io"

	"github.com/spf13/cobra"
)

// writeBashScript writes cobra's completion script, modified so that it needs only bash. The original
// calls functions of the package bash-completion; the modified one uses them only if they are
// defined.
func writeBashScript(root *cobra.Command, w io.Writer) error {
	var b bytes.Buffer
	if err := root.GenBashCompletionV2(&b, true); err != nil {
		return err
	}
	script := b.Bytes()
	for _, change := range []struct{ old, replacement string }{
		{"    _get_comp_words_by_ref \"$@\" cur prev words cword\n", "    __ctl_words \"$@\"\n"},
		{"_filedir", "__ctl_filedir"},
	} {
		if !bytes.Contains(script, []byte(change.old)) {
			return errors.New("cobra's bash script has changed; it no longer contains " + change.old)
		}
		script = bytes.ReplaceAll(script, []byte(change.old), []byte(change.replacement))
	}
	_, err := w.Write(append([]byte(bashCompletionShim), script...))
	return err
}

// bashCompletionShim stands in for the bash-completion functions. It rejoins words that bash split at = and :, and
// truncates the current word at the cursor.
const bashCompletionShim = `# Functions of the package bash-completion, or what is needed of them.
__ctl_words()
{
    if declare -F _get_comp_words_by_ref >/dev/null 2>&1; then
        _get_comp_words_by_ref "$@" cur prev words cword
        return
    fi
    local rest=$COMP_LINE lead word i n=-1
    words=()
    for ((i = 0; i < ${#COMP_WORDS[@]}; i++)); do
        word=${COMP_WORDS[i]}
        lead=${rest%%[^[:blank:]]*}
        rest=${rest#"$lead"}
        rest=${rest#"$word"}
        if [[ -z $lead && $n -ge 0 && ( -z ${word//[=:]/} || ${words[n]} == *[=:] ) ]]; then
            words[n]+=$word
        else
            n=$((n + 1))
            words[n]=$word
        fi
        ((i == COMP_CWORD)) && cword=$n
    done
    rest=${COMP_LINE:COMP_POINT}
    cur=${words[cword]%"${rest%%[[:blank:]]*}"}
    words[cword]=$cur
    prev=
    ((cword > 0)) && prev=${words[cword-1]}
    return 0
}

__ctl_filedir()
{
    if declare -F _filedir >/dev/null 2>&1; then
        _filedir "$@"
        return
    fi
    local kind=-f
    [[ ${1-} == -d ]] && kind=-d
    compopt -o filenames 2>/dev/null
    IFS=$'\n' read -ra COMPREPLY -d '' < <(compgen "$kind" -- "$cur")
    return 0
}

`
