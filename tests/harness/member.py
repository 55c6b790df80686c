"""Members of a cluster with keys, on this machine. Each has directories and a daemon socket of its own."""
import json
import os
import pathlib
import subprocess

from .node import Node


class Member:
    def __init__(self, stage, name):
        self.stage, self.name, self.node = stage, name, None
        self.directory = pathlib.Path(stage.directory, name)
        self.directory.mkdir(0o755)
        stage.user.give(self.directory)
        self.keys = self.directory / "omxsup"
        self.environment = stage.environment() | {
            "XDG_CONFIG_HOME": str(self.directory), "XDG_STATE_HOME": str(self.directory / "state"),
            "OMXSUP_DAEMON": str(self.directory / "daemon")}

    def words(self, *words):
        variables = (f"{name}={value}" for name, value in self.environment.items())
        return ["env", *variables, self.stage.omxsup, *map(str, words)]

    def call(self, *words):
        """Returns (status, stdout, stderr) as text."""
        process = self.stage.start(self.words(*words), stdin=subprocess.DEVNULL, stdout=subprocess.PIPE,
                                   stderr=subprocess.PIPE, text=True)
        out, err = process.communicate(timeout=self.stage.timeout_s)
        return process.returncode, out, err

    def omxsup(self, *words):
        """Returns what the command prints. It has to succeed."""
        status, out, err = self.call(*words)
        if status != 0:
            raise RuntimeError(f"{self.name}: omxsup {words} ended with {status}: {err}")
        return out

    def json(self, *words):
        return json.loads(self.omxsup(*words, "--json"))

    def start_node(self, *options, listen="127.0.0.1:0"):
        if self.node and self.node.process.poll() is None:
            raise RuntimeError(f"{self.name} has a daemon already, and a second one would be listed too")
        self.node = Node(self.stage.omxsup, str(self.directory), self.stage.user, self.environment, options,
                         name=self.name, listen=listen)
        self.stage.nodes[self.name, os.urandom(4)] = self.node
        return self

    def stop_node(self):
        self.stage.forget(self.node)
        return self.node.stop()

    def found(self):
        self.omxsup("cluster", "init", "--no-start", "--name", self.name)
        return self.start_node()

    def join(self, founder, *token_options):
        token = founder.omxsup("cluster", "token", *token_options)
        return self.start_node("--join", founder.node.address, "--token", token)

    def usable_nodes(self):
        return sorted(node["name"] for node in self.json("nodes") if node["usable"])
