"""Networks between home and a node that aren't as good as this machine's own: all that is said goes through a program of ours."""
import os
import subprocess


class Network:
    """In front of a node; `address` is the node's for who is to suffer from it."""
    def __init__(self, node, stage, program, longest_s):
        path = f"{node.socket}.{program}"
        is_tcp = not node.address.startswith("unix:")
        script = stage.reachable(os.path.join(os.path.dirname(os.path.realpath(__file__)), program + ".py"))
        self.process = subprocess.Popen(
            ["python3", script, node.address if is_tcp else node.socket, path, str(stage.seed), str(longest_s)], cwd="/", env=stage.environment(),
            stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, start_new_session=True, preexec_fn=stage.user.become)
        said = self.process.stdout.readline().split()
        if said[:1] != ["ready"]:
            raise RuntimeError(f"the network did not start: {program}")
        self.address = said[1] if is_tcp else "unix:" + path

    def stop(self):
        """How many connections it has broken."""
        said, _ = self.process.communicate(timeout=20)
        return int(said or 0)


class BreakingNetwork(Network):
    def __init__(self, node, stage, longest_s=0.1):
        super().__init__(node, stage, "breaker", longest_s)


class DistantNetwork(Network):
    def __init__(self, node, stage, longest_s=0.0005):
        super().__init__(node, stage, "distance", longest_s)
