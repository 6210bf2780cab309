//! Rewrites the unary methods of generated clients and servers. They use `holdfast_proto::unary`, so that compiling one more method
//! takes little time. Streaming methods stay as they are.

use std::collections::BTreeSet;
use std::fmt::Write as _;

use tonic_prost_build::FileDescriptorSet;

/// `code`, which `tonic` has generated for the services of one package, with short unary methods. A module `methods` with their
/// names is added.
///
/// # Errors
/// Another release of `tonic` generates other code. The message has what was not found.
pub(crate) fn shorten(mut code: String, package: &FileDescriptorSet) -> Result<String, String> {
    let mut messages = BTreeSet::new();
    let mut names = String::new();
    for (file, service) in package.file.iter().flat_map(|file| file.service.iter().map(move |s| (file, s))) {
        let unary = service.method.iter().filter(|m| !m.client_streaming() && !m.server_streaming());
        for method in unary {
            let path = format!("\"/{}.{}/{}\"", file.package(), service.name(), method.name());
            let function = snake(method.name());
            let name = format!("{}_{function}", snake(service.name())).to_uppercase();
            let [request, answer] = [method.input_type(), method.output_type()].map(last_part);
            messages.extend([request, answer]);
            writeln!(names, "    pub const {name}: Method<super::{request}, super::{answer}> =")
                .and_then(|()| writeln!(names, "        Method::new({path});"))
                .map_err(|error| error.to_string())?;

            let at = position(&code, &path)?;
            let begin =
                code[..at].rfind("            self.inner\n").ok_or("the body of a client's method")?;
            let end = at + position(&code[at..], "        }\n")?;
            let call = format!(
                "crate::unary::call(&mut self.inner, super::methods::{name}, request.into_request())"
            );
            code.replace_range(begin..end, &format!("            {call}\n                .await\n"));

            let begin = position(&code, &format!("{path} => {{\n"))?;
            let end = begin + position(&code[begin..], "\n                }\n")?;
            let trait_name = service.name();
            let arm = format!(
                "{path} => {{
                    crate::unary::serve(
                        crate::unary::server(
                            self.accept_compression_encodings,
                            self.send_compression_encodings,
                            self.max_decoding_message_size,
                            self.max_encoding_message_size,
                        ),
                        &self.inner,
                        req,
                        |service, request| <T as {trait_name}>::{function}(service, request),
                    )"
            );
            code.replace_range(begin..end, &arm);
        }
    }
    let messages = Vec::from_iter(messages).join("\n    ");
    Ok(format!(
        "{code}/// The names of the unary methods.
pub mod methods {{
    use crate::unary::Method;
{names}}}
crate::unary::messages! {{
    {messages}
}}
"
    ))
}

fn position(code: &str, text: &str) -> Result<usize, String> {
    code.find(text).ok_or_else(|| format!("{text:?} is not in the generated code"))
}

/// `StatusRequest` for `.holdfast.v1.StatusRequest`.
fn last_part(name: &str) -> &str {
    name.rsplit('.').next().unwrap_or(name)
}

/// `list_top` for `ListTop`.
fn snake(name: &str) -> String {
    let mut snake = String::new();
    for (at, letter) in name.char_indices() {
        if letter.is_uppercase() && at > 0 {
            snake.push('_');
        }
        snake.extend(letter.to_lowercase());
    }
    snake
}
