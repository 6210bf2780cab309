//! Tests of the stand-in over real connections: the provider's formats, and every order.

mod orders;
mod shapes;
