// The command that this process becomes, looked for in $PATH as execvp(3) does it.
#pragma once
#include <string>
#include <vector>

namespace omx {

class Command {
public:
    // `words` is never empty, and must stay. `hint` ends the error line if the command can't be found or executed.
    Command(const std::vector<std::string>& words, const std::string& hint);
    // Ends with 127 or 126 (supervisor/cli/run/run.h) and one line on stderr if there is nothing to become. Touches nothing of
    // libc's: a supervisor may be living in our memory.
    [[noreturn]] void become();

private:
    int try_at(const std::string& place);      // returns why not
    [[noreturn]] void give_up(int error) const;

    std::string name_;                         // printable
    std::string hint_;
    std::vector<std::string> places_;
    std::vector<char*> words_;                 // behind a shell's name, for scripts that don't say whose they are
};

}  // namespace omx
