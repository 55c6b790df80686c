#compdef omxsup
local -a offered
offered=(${(f)"$($words[1] --complete ${words[2,CURRENT-1]} 2>/dev/null)"})
(( $offered[(Ie):command] )) && _command_names -e
(( $offered[(Ie):file] )) && _files
[[ $PREFIX == -* ]] || offered=(${offered:#-*})
compadd -- ${offered:#:*}
