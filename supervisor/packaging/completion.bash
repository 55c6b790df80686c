# Completion of omxsup for bash. The program itself knows what may follow.
_omxsup() {
    local word typed=${COMP_WORDS[COMP_CWORD]} before
    read -ra before <<<"${COMP_LINE:0:COMP_POINT}x"
    COMPREPLY=()
    while read -r word; do
        case $word in
            :command) mapfile -t -O "${#COMPREPLY[@]}" COMPREPLY < <(compgen -c -- "$typed") ;;
            :file) ;;
            -*) [[ $typed != -* || $word != "$typed"* ]] || COMPREPLY+=("$word") ;;
            "$typed"*) COMPREPLY+=("$word") ;;
        esac
    done < <("$1" --complete "${before[@]:1:${#before[@]}-2}" 2>/dev/null)
}
complete -o default -F _omxsup omxsup
