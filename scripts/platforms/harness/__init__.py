"""What the tests of all platforms share."""
