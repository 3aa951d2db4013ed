/**
 * Completion scripts for bash, zsh and fish. Each script contains tables of commands, options and values,
 * determines the subcommand at the cursor, and runs `muster completion names` to get deployment names.
 */
import { shellQuote } from "../../format/shell-quote.ts";
import { unreachable } from "../../model/assert.ts";
import type { Completable, CompletionCommand } from "./completion-tree.ts";

export const shells = ["bash", "zsh", "fish"] as const;
export type Shell = (typeof shells)[number];

export function completionScript(shell: Shell, tree: readonly CompletionCommand[]): string {
  switch (shell) {
    case "bash":
      return bashScript(tree);
    case "zsh":
      return zshScript(tree);
    case "fish":
      return fishScript(tree);
    default:
      return unreachable(shell);
  }
}

/** Single-quotes a string for fish. */
function fishQuoted(text: string): string {
  return `'${text.replaceAll("\\", "\\\\").replaceAll("'", "\\'")}'`;
}

/** Encodes a completion as `@path`, `@deployment`, `@snapshot`, `@free` or a list of choices. */
function encodeCompletable(value: Completable): string {
  return value.kind === "words" ? value.names.join(" ") : `@${value.kind}`;
}

/** Returns a bash/zsh function that prints the table's value for the key in its first argument. */
function shellTable(name: string, rows: readonly (readonly [string, string])[]): string {
  const cases = rows.map(([key, value]) => `    ${shellQuote(key)}) printf '%s\\n' ${shellQuote(value)} ;;`);
  return `${name}() {\n  case "$1" in\n${cases.join("\n")}\n  esac\n}\n`;
}

function tables(tree: readonly CompletionCommand[], item: (name: string, about: string) => string): string {
  const rows = {
    commands: tree.map(
      ({ path, commands }) =>
        [path, commands.map(({ name, description }) => item(name, description)).join("\n")] as const,
    ),
    options: tree.map(
      ({ path, options }) =>
        [
          path,
          options
            .flatMap(({ names, description }) => names.map((name) => item(name, description)))
            .join("\n"),
        ] as const,
    ),
    values: tree.flatMap(({ path, options }) =>
      options.flatMap(({ names, value }) =>
        value === undefined
          ? []
          : names.map((name) => [`${path} ${name}`, encodeCompletable(value)] as const),
      ),
    ),
    argument: tree.map(({ path, argument }) => [path, encodeCompletable(argument)] as const),
  };
  return Object.entries(rows)
    .map(([name, table]) => shellTable(`_muster_${name}`, table))
    .join("\n");
}

/**
 * A shell function that parses the arguments before the cursor. The function sets `where` to the current
 * subcommand, `awaited` to the kind of value that the previous option expects, and `given` to the number of
 * positional arguments so far. It fails after `--`, where the arguments belong to another program. Bash and
 * zsh index arrays differently, so the function uses no array index.
 */
const walk = `_muster_walk() {
  where= awaited= given=0
  local word
  for word in "$@"; do
    if [ -n "$awaited" ]; then awaited=; continue; fi
    case "$word" in
      --) return 1 ;;
      -*) awaited=$(_muster_values "$where $word") ;;
      *)
        case "
$(_muster_commands "$where" | cut -f 1)
" in
          *"
$word
"*) where="$where/$word" ;;
          *) given=$((given + 1)) ;;
        esac ;;
    esac
  done
}
`;

function bashScript(tree: readonly CompletionCommand[]): string {
  // The bash 3.2 of macOS reads nothing from `source <(...)`.
  return `# Completion of muster for bash: eval "$(muster completion bash)"

${tables(tree, (name) => name)}
${walk}
_muster() {
  local where awaited given words current=\${COMP_WORDS[COMP_CWORD]} at=$COMP_CWORD
  COMPREPLY=()
  # Bash splits volume:uploads@name at : and @, and replaces only the part in $2.
  while [[ \${COMP_WORDS[at]} == [:@] || \${COMP_WORDS[at-1]} == [:@] ]] && ((at > 1)); do
    at=$((at - 1))
    current=\${COMP_WORDS[at]}$current
  done
  _muster_walk "\${COMP_WORDS[@]:1:at-1}" || { COMPREPLY=($(compgen -f -- "\${COMP_WORDS[COMP_CWORD]}")); return; }
  if [ -n "$awaited" ]; then words=$awaited
  elif [ "\${current#-}" != "$current" ]; then words=$(_muster_options "$where")
  elif [ -n "$(_muster_commands "$where")" ]; then words=$(_muster_commands "$where")
  elif [ "$given" = 0 ]; then words=$(_muster_argument "$where")
  else words=@path; fi
  case "$words" in
    @free) ;;
    @path) COMPREPLY=($(compgen -f -- "\${COMP_WORDS[COMP_CWORD]}")); return ;;
    @deployment) COMPREPLY=($(compgen -W "$("\${COMP_WORDS[0]}" completion names 2>/dev/null)" -- "$current")) ;;
    @snapshot) compopt +o filenames 2>/dev/null; COMPREPLY=($(compgen -W "$("\${COMP_WORDS[0]}" completion snapshots 2>/dev/null)" -- "$current")) ;;
    *) COMPREPLY=($(compgen -W "$words" -- "$current")) ;;
  esac
  ((at == COMP_CWORD)) || COMPREPLY=("\${COMPREPLY[@]#"\${current%"$2"}"}")
}
complete -o filenames -F _muster muster
`;
}

function zshScript(tree: readonly CompletionCommand[]): string {
  // zsh's `_describe` splits an entry at its first colon, so entries use a tab here, and the script escapes
  // colons.
  const item = (name: string, about: string): string =>
    about === "" ? name : `${name}\t${about.replace(/\s+/g, " ")}`;
  return `#compdef muster
# Completion of muster for zsh: put it as _muster into a directory of $fpath

${tables(tree, item)}
${walk}
_muster() {
  local where awaited given found
  local -a lines shown
  _muster_walk "\${(@)words[2,CURRENT-1]}" || { _files; return; }
  if [[ -n $awaited ]]; then found=$awaited
  elif [[ $PREFIX == -* ]]; then found=$(_muster_options "$where")
  elif [[ -n $(_muster_commands "$where") ]]; then found=$(_muster_commands "$where")
  elif [[ $given == 0 ]]; then found=$(_muster_argument "$where")
  else found=@path; fi
  case $found in
    @free) return 1 ;;
    @path) _files; return ;;
    @deployment) lines=("\${(@f)$($words[1] completion names 2>/dev/null)}") ;;
    @snapshot) lines=("\${(@f)$($words[1] completion snapshots 2>/dev/null)}") ;;
    *$'\\t'*) lines=("\${(@f)found}") ;;
    *) lines=(\${=found}) ;;
  esac
  local line
  for line in $lines; do
    if [[ $line == *$'\\t'* ]]; then shown+=("\${\${line%%$'\\t'*}//:/\\\\:}:\${line#*$'\\t'}")
    else shown+=("\${line//:/\\\\:}"); fi
  done
  _describe muster shown
}
compdef _muster muster 2>/dev/null
`;
}

function fishScript(tree: readonly CompletionCommand[]): string {
  const lines: string[] = [];
  const names = tree.flatMap(({ path, options }) =>
    options.flatMap((option) =>
      option.value === undefined ? [] : option.names.map((name) => `${path} ${name}`),
    ),
  );
  for (const { path, options, commands, argument } of tree) {
    const at = `-n ${fishQuoted(`__muster_at ${path === "" ? "/" : path}`)}`;
    for (const { name, description } of commands)
      lines.push(`complete -c muster -f ${at} -a ${name} -d ${fishQuoted(description)}`);
    for (const option of options) {
      const names = option.names.map((name) =>
        name.startsWith("--") ? `-l ${name.slice(2)}` : `-s ${name.slice(1)}`,
      );
      lines.push(
        `complete -c muster ${at} ${names.join(" ")}${fishValue(option.value)} -d ${fishQuoted(option.description)}`,
      );
    }
    if (commands.length === 0) lines.push(`complete -c muster ${at}${fishArgument(argument)}`);
  }
  return `# Completion of muster for fish: muster completion fish > ~/.config/fish/completions/muster.fish

set -g __muster_paths ${tree.flatMap(({ path }) => (path === "" ? [] : [path])).join(" ")}
set -g __muster_valued ${names.map(fishQuoted).join(" ")}

# Whether the words before the cursor name this command.
function __muster_at
    set -l where ""
    set -l skips 0
    for word in (commandline -opc)[2..]
        if test $skips = 1
            set skips 0
        else if test "$word" = --
            return 1
        else if contains -- "$where $word" $__muster_valued
            set skips 1
        else if contains -- "$where/$word" $__muster_paths
            set where "$where/$word"
        end
    end
    test -z "$where"; and set where /
    test "$where" = "$argv[1]"
end

complete -c muster -e
${lines.join("\n")}
`;
}

function fishValue(value: Completable | undefined): string {
  if (value === undefined) return "";
  if (value.kind === "words") return ` -x -a ${fishQuoted(value.names.join(" "))}`;
  return value.kind === "path" ? " -r -F" : " -x";
}

function fishArgument(argument: Completable): string {
  if (argument.kind === "words") return ` -f -a ${fishQuoted(argument.names.join(" "))}`;
  if (argument.kind === "deployment") return " -f -a '(muster completion names 2>/dev/null)'";
  if (argument.kind === "snapshot") return " -f -a '(muster completion snapshots 2>/dev/null)'";
  return argument.kind === "path" ? " -F" : " -f";
}
