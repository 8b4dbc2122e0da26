//! Parses the brace-delimited blocks of keepalived and nginx.

use super::lexer::{KEEPALIVED, NGINX, Token, tokens};
use super::sink::Location;

/// Maximum nesting depth that is parsed; neither program uses half of it.
const MAX_DEPTH: usize = 32;

/// A statement with the block that follows it, if any.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Block {
    pub(super) words: Vec<String>,
    pub(super) at: Location,
    pub(super) children: Vec<Block>,
}

impl Block {
    /// The first word.
    pub(super) fn name(&self) -> &str {
        self.words.first().map_or("", String::as_str)
    }

    /// The second word.
    pub(super) fn value(&self) -> Option<&str> {
        self.words.get(1).map(String::as_str)
    }

    /// Everything after the first word.
    pub(super) fn rest(&self) -> String {
        self.words.get(1..).unwrap_or_default().join(" ")
    }

    /// The word that follows `word`.
    pub(super) fn after(&self, word: &str) -> Option<&str> {
        let at = self.words.iter().position(|it| it == word)?;
        self.words.get(at + 1).map(String::as_str)
    }

    /// The first child with this name.
    pub(super) fn find(&self, name: &str) -> Option<&Block> {
        self.named(name).next()
    }

    /// The direct children with this name.
    pub(super) fn named<'b>(&'b self, name: &str) -> impl Iterator<Item = &'b Block> {
        self.children
            .iter()
            .filter(move |child| child.name() == name)
    }

    /// All descendants with this name.
    pub(super) fn all<'b>(&'b self, name: &str) -> Vec<&'b Block> {
        let mut found = Vec::new();
        self.gather(name, &mut found);
        found
    }

    fn gather<'b>(&'b self, name: &str, found: &mut Vec<&'b Block>) {
        for child in &self.children {
            if child.name() == name {
                found.push(child);
            }
            child.gather(name, found);
        }
    }
}

/// Parses keepalived's syntax: each line is a statement, and a brace at its end or on its own line
/// opens its block.
pub(super) fn parse_keepalived(file: usize, text: &str) -> Block {
    let mut stack = vec![Block::default()];
    for (index, line) in text.lines().enumerate() {
        let at = Location::new(file, index + 1);
        let mut statement = Vec::new();
        for token in tokens(line, KEEPALIVED) {
            match token {
                Token::Punct('{') => open(&mut stack, std::mem::take(&mut statement), at),
                Token::Punct(_) => {
                    add(&mut stack, std::mem::take(&mut statement), at);
                    close(&mut stack);
                }
                Token::Word(word) => statement.push(word),
            }
        }
        add(&mut stack, statement, at);
    }
    finish(stack)
}

/// Parses nginx's syntax: statements end with semicolons.
pub(super) fn parse_nginx(file: usize, text: &str) -> Block {
    let mut stack = vec![Block::default()];
    let mut statement = Vec::new();
    let mut start = Location::new(file, 1);
    for (index, line) in text.lines().enumerate() {
        for token in tokens(line, NGINX) {
            match token {
                Token::Punct(';') => add(&mut stack, std::mem::take(&mut statement), start),
                Token::Punct('{') => open(&mut stack, std::mem::take(&mut statement), start),
                Token::Punct(_) => close(&mut stack),
                Token::Word(word) => {
                    if statement.is_empty() {
                        start = Location::new(file, index + 1);
                    }
                    statement.push(word);
                }
            }
        }
    }
    finish(stack)
}

fn add(stack: &mut [Block], words: Vec<String>, at: Location) {
    if let (false, Some(top)) = (words.is_empty(), stack.last_mut()) {
        top.children.push(Block {
            words,
            at,
            children: Vec::new(),
        });
    }
}

/// Opens a block. Its header is before the brace, or on the previous line.
fn open(stack: &mut Vec<Block>, words: Vec<String>, at: Location) {
    let mut block = Block {
        words,
        at,
        children: Vec::new(),
    };
    if block.words.is_empty()
        && let Some(before) = stack.last_mut().and_then(|top| top.children.pop())
    {
        block = before;
    }
    if stack.len() < MAX_DEPTH {
        stack.push(block);
    }
}

fn close(stack: &mut Vec<Block>) {
    if stack.len() > 1
        && let Some(block) = stack.pop()
        && let Some(top) = stack.last_mut()
    {
        top.children.push(block);
    }
}

fn finish(mut stack: Vec<Block>) -> Block {
    while stack.len() > 1 {
        close(&mut stack);
    }
    stack.pop().unwrap_or_default()
}
