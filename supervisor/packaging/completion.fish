# Completion of omxsup for fish. The program itself knows what may follow.
function __omxsup_words
    set -l before (commandline -opc)
    for word in ($before[1] --complete $before[2..] 2>/dev/null)
        switch $word
            case :command
                __fish_complete_command
            case :file
                __fish_complete_path (commandline -ct)
            case '*'
                printf '%s\n' $word
        end
    end
end
complete -c omxsup -f -a '(__omxsup_words)'
