# Bash completion for ebla. It reads the commands and flags from `ebla ... -h`.

_ebla() {
    local current=${COMP_WORDS[COMP_CWORD]} program=${COMP_WORDS[0]} word help
    local path=()
    help=$("$program" -h 2>/dev/null)
    for word in "${COMP_WORDS[@]:1:COMP_CWORD-1}"; do
        if _ebla_commands "$help" | grep -qxF -- "$word"; then
            path+=("$word")
            help=$("$program" "${path[@]}" -h 2>/dev/null)
        fi
    done
    case $current in
        -*) word=$(_ebla_flags "$help") ;;
        *) word=$(_ebla_commands "$help") ;;
    esac
    mapfile -t COMPREPLY < <(compgen -W "$word" -- "$current")
}

_ebla_commands() {
    awk '/^  [a-z]/ { print $1 }' <<<"$1"
}

_ebla_flags() {
    awk '/^ +-/ { for (i = 1; $i ~ /^-/; i++) { sub(/,$/, "", $i); print $i } }' <<<"$1"
}

complete -o default -F _ebla ebla
