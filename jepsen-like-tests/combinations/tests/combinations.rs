//! A few fixed seeds, through the program.

use std::process::Command;

#[test]
#[ignore = "slow"]
fn fixed_seeds_have_no_new_violation() {
    let directory = concat!(env!("CARGO_TARGET_TMPDIR"), "/combinations");
    let mut program = Command::new(env!("CARGO_BIN_EXE_combinations"));
    let output = program
        .args(["--seeds", "8", "--parallel", "2", "--directory", directory])
        .output()
        .expect("the program starts");
    let text = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success(), "{text}{}", String::from_utf8_lossy(&output.stderr));
    assert!(text.contains("pass: 8 seeds"), "{text}");
}
