//! Finds the words of a text that may be the command line of a shell.

/// Returns the words of each command, without their quotes. Nothing is expanded, and a quote that
/// is not closed extends to the end.
pub(super) fn commands(line: &str) -> Vec<Vec<String>> {
    let mut commands = Vec::new();
    let mut words = Vec::new();
    let mut word = String::new();
    let mut quote = None;
    let mut rest = line.chars().peekable();
    while let Some(next) = rest.next() {
        match (quote, next) {
            (Some(open), _) if next == open => quote = None,
            (Some('"'), '\\') => word.push(rest.next_if(|c| "\"\\$`".contains(*c)).unwrap_or(next)),
            (None, '\\') => word.extend(rest.next().filter(|c| *c != '\n')),
            (None, '"' | '\'') => quote = Some(next),
            (None, ' ' | '\t' | '<' | '>') => words.push(std::mem::take(&mut word)),
            (None, '\n' | ';' | '&' | '|' | '(' | ')' | '`') => {
                words.push(std::mem::take(&mut word));
                commands.push(std::mem::take(&mut words));
            }
            _ => word.push(next),
        }
    }
    words.push(word);
    commands.push(words);
    for words in &mut commands {
        words.retain(|word| !word.is_empty());
    }
    commands
}

/// Returns the programs of the command lines that follow `-c`. A single word is not taken for a
/// command line, because it may be an SNMP community.
pub(super) fn programs(arguments: &[String]) -> Vec<String> {
    let is_program = |word: &String| !word.contains('=') && word != "exec";
    arguments
        .windows(2)
        .filter(|pair| matches!(&*pair[0], "-c" | "-ec" | "-euc" | "-lc" | "-xc"))
        .filter(|pair| pair[1].contains(char::is_whitespace))
        .flat_map(|pair| commands(&pair[1]))
        .filter_map(|words| words.into_iter().find(is_program))
        .collect()
}
