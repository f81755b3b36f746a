// Implements the `completion` command, which prints a shell script that completes the commands,
// their actions and all flags.

import { flagDefinitions } from "../config/flags.ts";
import { allFlagsOf, type Command, operands } from "./command.ts";
import { dashed, type Flag } from "./flag-scanner.ts";

export function completionCommand(commands: () => readonly Command[]): Command {
  return {
    name: "completion",
    summary: "print a completion script for bash, zsh or fish",
    forms: ["bash|zsh|fish"],
    description: "Load the script with `source` in the shell's startup file.",
    flags: [],
    actions: { bash: [], zsh: [], fish: [] },
    run: (line, { program, print }) => {
      operands(line);
      const script = line.action === "fish" ? fishScript : bashScript;
      print((line.action === "zsh" ? zshPrelude : "") + script(quoted(program), commands()));
      return 0;
    },
  };
}

const zshPrelude = `(( $+functions[compdef] )) || { autoload -Uz compinit && compinit; }
autoload -Uz bashcompinit && bashcompinit
`;

function quoted(text: string): string {
  return `'${text.replaceAll("'", "'\\''")}'`;
}

/** Where the function offers nothing, the shell completes file names. */
function bashScript(program: string, commands: readonly Command[]): string {
  const branch = (
    pattern: string,
    at: number,
    words: readonly string[],
    flags: readonly Flag[],
  ): string =>
    `    ${pattern}) at=${at} names='${words.join(" ")}' flags='${flags.flatMap(({ names }) => names.map(dashed)).join(" ")}' ;;`;
  const branches = [
    ...commands.map((one) => branch(one.name, 2, Object.keys(one.actions ?? {}), allFlagsOf(one))),
    branch(
      "*",
      1,
      commands.map(({ name }) => name),
      flagDefinitions,
    ),
  ];
  return `_midge_complete() {
  local typed="\${COMP_WORDS[COMP_CWORD]}" first="" at names flags
  [ "$COMP_CWORD" -gt 1 ] && first="\${COMP_WORDS[1]}"
  case "$first" in
${branches.join("\n")}
  esac
  COMPREPLY=()
  if [[ "$typed" == -* ]]; then
    COMPREPLY=($(compgen -W "$flags" -- "$typed"))
  elif [ "$COMP_CWORD" -eq "$at" ]; then
    COMPREPLY=($(compgen -W "$names" -- "$typed"))
  fi
}
complete -o default -F _midge_complete ${program}
`;
}

function fishScript(program: string, commands: readonly Command[]): string {
  const line = (condition: string, rest: string): string =>
    `complete -c ${program} -n '${condition}' ${rest}\n`;
  const position = (at: number): string => `test (count (commandline -opc)) -eq ${at}`;
  // Only the first argument names a command: in `-n cluster`, the word is a value.
  const beginsWith = (names: string): string => `contains -- (commandline -opc; echo)[2] ${names}`;
  const flagLines = (condition: string, flags: readonly Flag[]): readonly string[] =>
    flags.map(({ names, value, help }) => {
      const options = names.map((name) => `${dashed(name).startsWith("--") ? "-l" : "-o"} ${name}`);
      return line(
        condition,
        `${options.join(" ")}${value === undefined ? "" : " -r"} -d ${quoted(help)}`,
      );
    });
  const ofCommands = commands.flatMap((command) => {
    const { name, summary, actions = {} } = command;
    const seen = beginsWith(name);
    return [
      line(position(1), `-f -a ${name} -d ${quoted(summary)}`),
      ...Object.keys(actions).map((action) =>
        line(`${seen}; and ${position(2)}`, `-f -a ${action}`),
      ),
      ...flagLines(seen, allFlagsOf(command)),
    ];
  });
  const isServer = `not ${beginsWith(commands.map(({ name }) => name).join(" "))}`;
  return [...ofCommands, ...flagLines(isServer, flagDefinitions)].join("");
}
